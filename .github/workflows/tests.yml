# test/runner/ci.sh has the steps, and test/README.md describes them.
name: Tests

on:
  push:
  schedule:
    - cron: '17 2 * * *'
  workflow_dispatch:

permissions:
  contents: read

jobs:
  plan:
    runs-on: ubuntu-24.04
    outputs:
      steps: ${{ steps.plan.outputs.steps }}
    steps:
      - uses: actions/checkout@v5
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - id: plan
        name: Select the steps
        run: |
          suites='["kvm", "kvm-large", "kvm-swap"]'
          [ "$GITHUB_EVENT_NAME" = push ] || suites=$(bash test/runner/ci.sh suites)
          steps=$(jq -c '["test", "selftest", "bench"] + map("suite " + .)' <<<"$suites")
          [ "$GITHUB_EVENT_NAME" = push ] || steps=$(jq -c '. + ["advisories"]' <<<"$steps")
          echo "steps=$steps" >>"$GITHUB_OUTPUT"

  run:
    name: ${{ matrix.step }}
    needs: plan
    runs-on: ubuntu-24.04
    timeout-minutes: 180
    strategy:
      fail-fast: false
      matrix:
        step: ${{ fromJSON(needs.plan.outputs.steps) }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The suite upgrade builds the last release.
          fetch-depth: 0
          persist-credentials: false
      - run: bash test/runner/container.sh bash test/runner/ci.sh ${{ matrix.step }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: ${{ matrix.step }}
          path: |
            cache/bench/bench.json
            cache/container/tmp.*/kemari-lab-*/*.log
            cache/container/tmp.*/kemari-lab-*/logs
            cache/kvm-cluster/logs
            cache/logs
            cache/long-results.jsonl
            cache/nfs-cluster/logs
            cache/reports
            cache/xen/logs
