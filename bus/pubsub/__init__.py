"""Cluster-wide pub/sub: propagates subscriptions and routes published messages between nodes and hosts."""
