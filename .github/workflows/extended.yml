# Runs all tests once a week, including the extended ones that a push leaves out, with the newest Python packages.
name: Extended tests

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  all:
    runs-on: ubuntu-24.04
    timeout-minutes: 330
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2
      - uses: ./.github/actions/rust
      - run: scripts/tools/update-constraints --upgrade && git diff scripts/constraints.txt
      - run: sudo env "PATH=$PATH" "HOME=$HOME" PYCLUSTER_CI_TIMEOUT=320m .ci/run --all
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: junit-all
          path: build/junit.xml
