# Failover and random faults on kind. The runner's image brings Docker; `make kind` fetches pinned versions of kind, the node image,
# kubectl and Helm.
name: kind
on: [push, pull_request]
permissions: {contents: read}
env:
  CARGO_INCREMENTAL: "0"
jobs:
  kind:
    runs-on: ubuntu-24.04
    timeout-minutes: 150
    steps:
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      with: {persist-credentials: false}
    - uses: actions/setup-go@d35c59abb061a4a6fb18e82ac0862c26744d6ab5 # v5.5.0
      with: {go-version: "1.27", cache: false}
    - run: .github/prepare-runner.sh
    - run: sudo -E env "PATH=$PATH" make kind FAULTS=20
    # Root has written the logs, and the upload runs as the runner's user.
    - if: failure()
      run: test ! -d target/kind/logs || sudo chown --recursive "$USER" target/kind/logs
    - if: failure()
      uses: actions/upload-artifact@ea165f8d65b6e75b540449e92b4886f43607fa02 # v4.6.2
      with:
        name: logs-kind
        path: target/kind/logs
