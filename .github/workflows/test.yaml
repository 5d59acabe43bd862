# What `.ci/run` runs. The release and the schedule call this workflow with further targets, each of which gets a runner.
name: test
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
    inputs:
      tiers: {type: string, required: true, description: Targets of make as a JSON list.}
permissions: {contents: read}
env:
  CARGO_INCREMENTAL: "0"
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        tier: ${{ fromJSON(inputs.tiers || '["ci"]') }}
    runs-on: ubuntu-24.04
    # With an empty cache, Kubernetes and the previous release are built first.
    timeout-minutes: ${{ inputs.tiers && 360 || 150 }}
    steps:
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      # The previous release is built from its commit.
      with: {persist-credentials: false, fetch-depth: 0}
    - if: matrix.tier != 'test'
      uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
      with: {go-version: "1.27", cache: false}
    - run: .github/prepare-runner.sh
    # Older versions of Kubernetes come from conda-forge.
    - if: matrix.tier == 'test-versions'
      run: |
        "$CONDA/bin/conda" create --yes --prefix ~/micromamba --override-channels --channel conda-forge micromamba
        echo ~/micromamba/bin >>"$GITHUB_PATH"
    - if: matrix.tier != 'conformance'
      uses: actions/cache@0057852bfaa89a56745cba8c7296529d2fc39830 # v4.3.0
      with:
        path: ~/.cache/ferrolb/released
        key: released-ubuntu-24.04-${{ hashFiles('lab/released.sh') }}
    # The cache is saved as the runner's user.
    - if: matrix.tier != 'conformance'
      run: |
        sudo -E env "PATH=$PATH" make released
        sudo chown --recursive "$USER" ~/.cache/ferrolb/released
    # Root installs the packages and makes network namespaces. A job has six hours, so the soak has fewer seeds.
    - run: sudo -E env "PATH=$PATH" make ${{ matrix.tier }} ${{ matrix.tier == 'soak' && 'SEEDS=2000 ITERATIONS=1000000' || '' }}
    - if: failure()
      uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with:
        name: logs-${{ matrix.tier }}
        path: |
          target/test
          target/conformance
