"""Diagnostics for `status` and `doctor`: checks of hosts, shards and versions, and the failover history."""
