# Runs the complete suite once a week, with a new random seed and the newest Python packages.
name: Weekly tests

on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  part:
    name: Part ${{ matrix.part }}
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4, 5, 6]
    steps:
      - uses: actions/checkout@v7
        with:
          fetch-depth: 0
          persist-credentials: false
      # A repeated job keeps its run's ID, and therefore its seed.
      - uses: ./.github/actions/test
        with:
          name: part-${{ matrix.part }}
          options: --all --part ${{ matrix.part }}/${{ strategy.job-total }} --seed ${{ github.run_id }}
          upgrade: "true"
