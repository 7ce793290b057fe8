name: Install the toolchains
description: Installs Python and Rust, and the languages of the programs that the tests run.
runs:
  using: composite
  steps:
    - uses: actions/setup-python@v7
      with:
        python-version-file: .python-version
    - uses: ./.github/actions/rust
    - uses: actions/setup-go@v7
      with:
        go-version-file: tests/packages/programs/go/go.mod
        cache: false
    - uses: actions/setup-java@v6
      with:
        distribution: temurin
        java-version: "25"
    - uses: actions/setup-node@v7
      with:
        node-version-file: tests/packages/programs/package.json
    # For Redis 8.8, PostgreSQL, Helm and redisvl's Python.
    - uses: mamba-org/setup-micromamba@v3
