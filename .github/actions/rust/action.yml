name: Install Rust
description: Makes the version in scripts/rust-version the default toolchain.
runs:
  using: composite
  steps:
    - shell: bash
      run: |
        rustup toolchain install "$(<scripts/rust-version)" --profile minimal --component clippy,rustfmt
        rustup default "$(<scripts/rust-version)"
