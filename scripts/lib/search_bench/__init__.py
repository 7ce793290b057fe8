"""The `speed` rows of `scripts/bench-search`: a node compared with tantivy and hnswlib."""
