"""The names in the cluster's description that both the supervisor and the coordinator use."""

FACT_PREFIX = "port -1 "
"""The prefix of the description's entries in the cluster-wide settings. No node belongs to this port."""
CLOSURES_FACT = "port {port} closures"
TOMBSTONE_PREFIX = f"{FACT_PREFIX}closed node "
