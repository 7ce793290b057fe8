"""Provides `pycluster.client`, the client for a Redis-compatible, sharded, replicated cache cluster."""
