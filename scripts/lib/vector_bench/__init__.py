"""Benchmarks of the crate `crates/vector` against other libraries. Run them with `scripts/bench-search`."""
