"""The rows of `scripts/tools/bench-memory`."""
