# Runs the two tiers of tests, and the tests of other Python versions, as parallel jobs.
name: Tests

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    name: Tier ${{ matrix.tier }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        tier: [1, 2]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: ./.github/actions/rust
      # For Redis 8.8, PostgreSQL and Helm.
      - if: matrix.tier == 2
        uses: mamba-org/setup-micromamba@v2
      # Root can install the outside programs and create network namespaces. Otherwise their tests would be skipped.
      - run: sudo env "PATH=$PATH" "HOME=$HOME" .ci/run --tier ${{ matrix.tier }}
      - uses: actions/upload-artifact@v4
        if: ${{ !cancelled() }}
        with:
          name: junit-tier-${{ matrix.tier }}
          path: build/junit.xml

  python:
    name: Python (${{ matrix.python }})
    runs-on: ubuntu-24.04
    timeout-minutes: 40
    strategy:
      fail-fast: false
      matrix:
        python: [newest, free-threaded]
    steps:
      - uses: actions/checkout@v4
        with:
          persist-credentials: false
      # Builds the extension modules, as for a release.
      - uses: actions/setup-python@v5
        with:
          python-version: "3.11"
      - uses: mamba-org/setup-micromamba@v2
      - uses: ./.github/actions/rust
      - run: scripts/tools/try-python ${{ matrix.python }}
        env:
          PYCLUSTER_BUILD: quick
