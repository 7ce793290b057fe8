"""A standalone node, without a cluster."""
