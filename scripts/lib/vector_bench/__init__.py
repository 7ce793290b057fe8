"""Benchmarks of `crates/vector` against other libraries. Run them with `scripts/tools/bench-search`."""
