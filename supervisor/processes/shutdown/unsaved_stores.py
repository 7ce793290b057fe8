"""Finds the stores that would lose data if they stopped now."""

from pycluster.runtime.shard_kind import PERSISTENCE_DEFAULT_SETTING, PersistenceDefault
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.node_settings import effective_settings
from pycluster.supervisor.monitoring.node_info import NodeInfo


def is_unsaved_store(config: ClusterConfig, plan: NodePlan, reply: NodeInfo | None) -> bool:
    """Return whether a primary has the default of a store, and data that its AOF lacks."""
    if reply is None or reply.role != "primary" or not reply.number("aof_enabled"):
        return False
    # A failed rewrite leaves the previous files complete, unless it is the first.
    lacks_base = reply.info.get("aof_last_bgrewrite_status") == "err" and not reply.number("aof_base_size")
    has_failed = lacks_base or reply.info.get("aof_last_write_status") == "err"
    return has_failed and has_store_default(config, plan)


def has_store_default(config: ClusterConfig, plan: NodePlan) -> bool:
    """Return whether a node has its AOF by default."""
    return effective_settings(config, plan).get(PERSISTENCE_DEFAULT_SETTING) == PersistenceDefault.STORE
