"""Cluster-wide pub/sub routing: tracks which nodes have subscribers for which channels and patterns."""
