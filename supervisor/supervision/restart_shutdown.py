"""Shuts a node down for a restart without losing its data."""

from functools import partial

import trio

from pycluster.supervisor.connections.probe import Target
from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.processes.stopping import request_shutdown, shutdown_refusal_message
from pycluster.supervisor.supervision.children import Child
from pycluster.supervisor.supervision.early_handover import (
    REDIRECT_GRACE_S,
    runs_legacy_version,
    switch_over_early,
)


async def shut_down_for_restart(
    directory: ClusterDirectory,
    config: ClusterConfig,
    node: Child,
    plan: NodePlan,
    *,
    has_no_replica: bool,
    is_forced: bool,
) -> None:
    """Make the node switch over or save its data, and exit. Records on `node` what the next start needs.

    Raises:
        StartError: the node cannot preserve its data, so it keeps serving.
    """
    node.restart_requested = True
    target = Target.for_local_node(config, plan)
    is_old = runs_legacy_version(directory, plan)
    if is_old and not (has_no_replica or is_forced):
        switch_over = partial(switch_over_early, directory, config, plan)
        if await trio.to_thread.run_sync(switch_over):
            await trio.sleep(REDIRECT_GRACE_S)
    # An old node without a replica or persistence would otherwise lose its data.
    node.has_restart_snapshot = is_old and has_no_replica and not (is_forced or config.has_persistence)
    shutdown = partial(request_shutdown, target, saves=node.has_restart_snapshot, is_forced=is_forced)
    if error := await trio.to_thread.run_sync(shutdown):
        node.restart_requested = False
        reason = shutdown_refusal_message(directory, plan, error)
        raise StartError(
            f"{reason}; the node is still serving. To restart it anyway and lose its unsaved data, use "
            "`restart --force`"
        )
