# test/runner/ci.sh has the steps, and docs/contributing.md describes them.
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
          suites='["kvm", "kvm-log", "kvm-swap"]'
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
    container:
      # Debian 12 with rustup.
      image: rust:1-bookworm
      # The tests need /dev/kvm, namespaces and an init that reaps orphans.
      # The overlays of the test nodes cannot store their files in the container's own overlay.
      options: --privileged --init --volume /tmp --volume /var/tmp
    steps:
      - uses: actions/checkout@v5
        with:
          # The suite upgrade builds the earlier releases.
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-node@v5
        with:
          node-version: 20
      - run: bash test/runner/ci.sh container
      - run: bash test/runner/ci.sh ${{ matrix.step }}
      - uses: actions/upload-artifact@v6
        if: ${{ !cancelled() }}
        with:
          name: ${{ matrix.step }}
          path: |
            cache/bench/bench.json
            cache/logs
            cache/long-results.jsonl
            cache/reports
