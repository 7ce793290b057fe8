"""A Redis-compatible, sharded, replicated in-memory cache cluster.

Use `pycluster.client` to connect to a cluster, and `pycluster.supervisor` to start one, for example in tests.
"""
