"""Shuts a node down for a restart without losing its data.

A node switches over or saves its data by itself. A node of an earlier version may close its connections while
clients are still using them, so the supervisor performs the switchover first.
"""

import logging
import time

import hiredis

from pycluster.runtime.lifecycle.release import VERSION
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.records import read_record
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.monitoring.connections.probe import Target, execute
from pycluster.supervisor.processes.shutdown.nodes import request_shutdown, save_failure_message

log = logging.getLogger(__name__)

SWITCHOVER_TIMEOUT_S = 10.0
"""Timeout for the switchover. The bus decides sooner than this."""
REDIRECT_GRACE_S = 1.0
"""Grace period for clients to learn of the new primary."""


def runs_other_version(directory: ClusterDirectory, plan: NodePlan) -> bool:
    """True if the node's version differs from the supervisor's, as it does during an upgrade."""
    return bool(read_record(directory.node_record_file(plan)).get("version") != VERSION)


def shut_down_for_restart(
    directory: ClusterDirectory,
    config: ClusterConfig,
    plan: NodePlan,
    *,
    has_no_replica: bool,
    is_forced: bool,
) -> None:
    """Make the node switch over or save its data, and exit. Blocks. See `request_shutdown` for `is_forced`.

    Raises:
        StartError: the node cannot preserve its data, so it keeps serving.
    """
    needs_switchover = runs_other_version(directory, plan) and not (has_no_replica or is_forced)
    if needs_switchover and switch_over_early(directory, config, plan):
        time.sleep(REDIRECT_GRACE_S)
    if error := request_shutdown(Target.for_local_node(config, plan), is_forced=is_forced):
        is_busy = error.startswith("BUSY")
        reason = f"{plan.name} is busy running a script" if is_busy else save_failure_message(directory, plan)
        raise StartError(
            f"{reason}; the node is still serving. To restart it anyway and lose its unsaved data, use "
            "`restart --force`"
        )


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
