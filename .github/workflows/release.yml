# Builds and tests the release packages, and publishes them to PyPI when a version is tagged. A manual run on a branch does
# not publish.
#
# On PyPI, this workflow and its `pypi` environment must be registered as the trusted publisher of `pycluster` and
# `pycluster-client`.
name: Release

on:
  push:
    tags: ["v*"]
  workflow_dispatch:

permissions:
  contents: read

jobs:
  stages:
    name: List the stages of the release check
    runs-on: ubuntu-24.04
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v7
      - name: Check that the tag names the package's version
        if: startsWith(github.ref, 'refs/tags/v')
        run: grep -xF "version = \"${GITHUB_REF_NAME#v}\"" pyproject.toml
      - id: list
        shell: bash
        run: scripts/check-release --list | jq -Rnr '"names=\([inputs])"' >>"$GITHUB_OUTPUT"

  # One job per stage, because GitHub stops a job after six hours.
  check:
    name: Check ${{ matrix.stage }}
    needs: stages
    runs-on: ubuntu-24.04
    strategy:
      fail-fast: false
      matrix:
        stage: ${{ fromJSON(needs.stages.outputs.names) }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade stage builds the previous release.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/toolchains
      - name: Install the programs that the runner lacks
        run: |
          sudo apt-get update
          grep -v '^chromium' scripts/lib/release-packages.txt |
            sudo xargs apt-get install --yes --no-install-recommends
      - name: Let other users read the checkout
        run: chmod o+x "$HOME"
      - run: sudo env "PATH=$PATH" "HOME=$HOME" "JAVA_HOME=$JAVA_HOME" scripts/check-release ${{ matrix.stage }}
        timeout-minutes: 340
      - if: ${{ !cancelled() }}
        run: sudo chown -R "$USER" build/release-check
      - uses: actions/upload-artifact@v7
        if: ${{ !cancelled() }}
        with:
          name: check-${{ matrix.stage }}
          path: build/release-check

  build:
    name: Build ${{ matrix.name }}
    runs-on: ubuntu-24.04
    strategy:
      matrix:
        include:
          # Each architecture has a wheel of both packages. Other platforms install the pure Python client.
          - {name: wheel-x86_64, words: --pgo x86_64}
          - {name: wheel-aarch64, words: aarch64}
          - {name: source-and-client, words: source client}
          # For Alpine. These wheels are untested, so they are kept as workflow artifacts and not published.
          - {name: untested-musllinux-x86_64, words: --musl x86_64}
          - {name: untested-musllinux-aarch64, words: --musl aarch64}
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: ./.github/actions/rust
      - run: scripts/build-wheels ${{ matrix.words }}
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.name }}
          path: dist/*
          if-no-files-found: error

  try:
    name: Test installation
    needs: build
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/download-artifact@v8
        with:
          pattern: "{wheel-x86_64,source-and-client}"
          path: dist
          merge-multiple: true
      - run: scripts/tools/try-install
      - run: scripts/build-image
      - uses: actions/upload-artifact@v7
        with:
          name: image-x86_64
          path: dist/pycluster-image.tar

  # The Arm wheel is cross-compiled, so no other job runs it.
  arm:
    name: Test the Arm wheel
    needs: build
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - uses: actions/setup-python@v7
        with:
          python-version-file: .python-version
      - uses: actions/download-artifact@v8
        with:
          name: wheel-aarch64
          path: dist
      - name: Install the wheel and the test dependencies
        run: |
          python -m venv build/installed
          build/installed/bin/pip install --constraint scripts/constraints.txt "$(echo dist/pycluster-*.whl)[test]"
      - name: Add the comparative benchmarks, which the wheel omits and a test of the hit rate imports
        run: tar --create bench | tar --extract --skip-old-files --directory build/installed/lib/python*/site-packages/pycluster
      - name: Run the Python tests of the first tier
        run: build/installed/bin/pytest --tier 1 --numprocesses auto --dist loadfile --tb short
      - name: Check that the client's wheel loads its accelerator, which the full wheel's tests have run
        run: |
          python -m venv build/client
          build/client/bin/pip install dist/pycluster_client-*.whl
          build/client/bin/python -I -c "from pycluster.client.protocol import accelerator; assert accelerator.IS_NATIVE"

  publish:
    name: Publish on PyPI
    needs: [check, try, arm]
    if: startsWith(github.ref, 'refs/tags/v')
    runs-on: ubuntu-24.04
    environment: pypi
    permissions:
      id-token: write
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: "{wheel-*,source-and-client}"
          path: dist
          merge-multiple: true
      - uses: pypa/gh-action-pypi-publish@release/v1
