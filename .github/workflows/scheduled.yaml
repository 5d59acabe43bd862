# The tests that are too slow for each push, and the security advisories, which appear without one.
name: scheduled
on:
  schedule: [{cron: "17 1 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/test.yaml
    with: {tiers: '["test-cluster", "test-versions", "test-long", "conformance", "soak"]'}
  advisories:
    runs-on: ubuntu-24.04
    steps:
    - uses: actions/checkout@11bd71901bbe5b1630ceea73d27597364c9af683 # v4.2.2
      with: {persist-credentials: false}
    - run: make advisories
