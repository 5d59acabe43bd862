# The tiers of `.ci/run`, each on a runner of its own. The release calls this workflow for its tag.
name: test
on:
  push:
    branches: ["**"]
  pull_request:
  workflow_call:
permissions: {contents: read}
env:
  CARGO_INCREMENTAL: "0"
jobs:
  test:
    strategy:
      fail-fast: false
      matrix:
        tier: [test, test-cluster, test-long]
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      with: {persist-credentials: false}
    - if: matrix.tier != 'test'
      uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
      with: {go-version: "1.26", cache: false}
    # Root installs the packages and makes network namespaces. Git must know that root may read this user's checkout.
    - run: sudo git config --system --add safe.directory "$PWD"
    - run: sudo -E env "PATH=$PATH" make ${{ matrix.tier }}
    - if: failure()
      uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with:
        name: logs-${{ matrix.tier }}
        path: target/test
