"""Shuts a node down for a restart without losing its data."""

from functools import partial

import trio

from pycluster.supervisor.directory.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.links.probe import Target
from pycluster.supervisor.processes.stopping import ask_to_end, refused_to_end
from pycluster.supervisor.tree.children import Child
from pycluster.supervisor.tree.early_handover import FAREWELL_S, hand_over_early, is_earlier


async def ask_to_restart(
    directory: ClusterDirectory,
    config: ClusterConfig,
    node: Child,
    plan: NodePlan,
    *,
    is_alone: bool,
    is_forced: bool,
) -> None:
    """Make the node switch over or save its data, and exit. Records on `node` what the next start needs.

    Raises:
        StartError: the node cannot preserve its data, so it keeps serving.
    """
    node.restart_wanted = True
    target = Target.to(config, plan)
    is_old = is_earlier(directory, plan)
    if is_old and not (is_alone or is_forced):
        hand_over = partial(hand_over_early, directory, config, plan)
        if await trio.to_thread.run_sync(hand_over):
            await trio.sleep(FAREWELL_S)
    # An old node without a replica or persistence would otherwise lose its data.
    node.leaves_dump = is_old and is_alone and not (is_forced or config.has_files)
    end = partial(ask_to_end, target, saves=node.leaves_dump, is_forced=is_forced)
    if refusal := await trio.to_thread.run_sync(end):
        node.restart_wanted = False
        reason = refused_to_end(directory, plan, refusal)
        raise StartError(
            f"{reason}; the node is still serving. To restart it anyway and lose its unsaved data, use "
            "`restart --force`"
        )
