# The tests that are too slow for each push.
name: scheduled
on:
  schedule: [{cron: "17 1 * * *"}]
  workflow_dispatch:
permissions: {contents: read}
jobs:
  test:
    uses: ./.github/workflows/test.yaml
    with: {tiers: '["test-cluster", "test-versions", "test-long", "conformance", "soak"]'}
