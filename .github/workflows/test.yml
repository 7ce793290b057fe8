# Runs the gate, all parts of the complete suite, and the tests of other Python versions, as parallel jobs.
name: Tests

on:
  push:
    branches: ["**"]
  pull_request:
  workflow_dispatch:

permissions:
  contents: read

concurrency:
  group: tests-${{ github.event.pull_request.number || github.run_id }}
  cancel-in-progress: true

jobs:
  gate:
    name: Gate
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/test
        with:
          name: gate

  part:
    name: Part ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6]
    steps:
      - uses: actions/checkout@v4
        with:
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/test
        with:
          name: part-${{ matrix.part }}
          options: --all --part ${{ matrix.part }}/${{ strategy.job-total }}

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
