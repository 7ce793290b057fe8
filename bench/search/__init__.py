"""The `speed` rows of `scripts/tools/bench-search`: a node compared with tantivy and hnswlib."""
