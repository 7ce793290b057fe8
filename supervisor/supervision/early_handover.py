"""Switches over to a replica before a primary that runs an older version is stopped.

Such a node closes connections whose writes are still awaiting acknowledgement. After a switchover, no such
writes remain.
"""

import logging

import hiredis

from pycluster.node.file_names import RESTART_FILE_NAME
from pycluster.supervisor.connections.probe import Target, execute
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import read_record
from pycluster.supervisor.errors import SupervisorError

log = logging.getLogger(__name__)

SWITCHOVER_TIMEOUT_S = 10.0
"""Timeout for the switchover. The bus decides sooner than this."""
REDIRECT_GRACE_S = 1.0
"""Grace period for clients to learn of the new primary."""


def runs_legacy_version(directory: ClusterDirectory, plan: NodePlan) -> bool:
    """True if the node runs a version that exits without waiting for pending acknowledgements."""
    return RESTART_FILE_NAME not in read_record(directory.node_record_file(plan)).get("formats", ())


def switch_over_early(directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan) -> bool:
    """Switch over to an in-sync replica, if this node is a primary with such a replica. Blocks.

    Returns True on success. Otherwise the node performs its own switchover when it exits.
    """
    try:
        cluster_map = load_cluster_map(directory)
    except SupervisorError as exc:
        log.warning("cannot switch over from %s before stopping it: %s", plan.name, exc)
        return False
    shard = cluster_map.shard_of(plan.node_id)
    if shard is None or shard.plain_port or shard.primary_id != plan.node_id or not shard.in_sync_set:
        return False
    replica = cluster_map.members_by_id[shard.in_sync_set[0].node_id]
    target = Target.for_node(config, replica.host, replica.port)
    try:
        [reply] = execute(target, [("CLUSTER", "FAILOVER")], timeout_s=SWITCHOVER_TIMEOUT_S)
    except OSError as exc:
        reply = exc
    is_promoted = not isinstance(reply, OSError | hiredis.ReplyError)
    log.info(
        "%s %s",
        replica.name,
        f"was promoted before {plan.name} stops" if is_promoted else f"could not be promoted: {reply}",
    )
    return is_promoted
