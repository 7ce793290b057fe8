"""Planned node restarts: one at a time, each once another node of its shard can take over."""

import logging
from collections.abc import Callable, Mapping, Sequence
from functools import partial

import trio

from pycluster.runtime import clock
from pycluster.supervisor.directory.cluster_config import NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import InputError, StartError, SupervisorError
from pycluster.supervisor.processes.process import SAVING_TIMEOUT_MS
from pycluster.supervisor.renewal.replacement import look_around
from pycluster.supervisor.report.wholeness import Look, lone_primaries, missing_copies, missing_copy
from pycluster.supervisor.tree.children import Child
from pycluster.supervisor.tree.tree import ProcessTree
from pycluster.supervisor.wording import few

log = logging.getLogger(__name__)

SERVE_TIMEOUT_S = 30
"""Timeout for a node to start serving, excluding the time to save and load its data."""
PATIENCE_MS = 10_000
"""How long to wait for replicas that make no progress. Restarting without a replica loses nothing, but the
data is unavailable meanwhile.
"""
SYNC_TIMEOUT_MS = 600_000
"""How long to wait for replicas that are making progress."""
FORCED_TIMEOUT_MS = 60_000
"""How long a forced restart waits for replicas. Data that they lack is lost, but the node has to stop
soon.
"""
LOOK_S = 0.2


class Restarts:
    """Performs all planned restarts of one host's nodes."""

    def __init__(self, directory: ClusterDirectory, tree: ProcessTree) -> None:
        self._directory = directory
        self._tree = tree
        self._one_by_one = trio.Lock()

    async def restart(self, name: str, *, is_forced: bool = False) -> str:
        """Restart a node gracefully, and wait until it serves and is in sync.

        With `is_forced`, data that no other node has is discarded instead of being saved first.

        Returns:
            A warning if the node's sync makes no progress, otherwise an empty string.

        Raises:
            InputError: there is no such node.
            StartError: the node cannot save data that no other node has and keeps serving, or it does not
                come back.
        """
        async with self._one_by_one:
            node = self._child_of(self._tree.config.node(name))
            is_alone = await self._wait_for_replicas(node, is_forced=is_forced) and not is_forced
            # The node may have to save its data and then load it again.
            timeout_s = SERVE_TIMEOUT_S + 2 * SAVING_TIMEOUT_MS // 1_000
            with trio.move_on_after(timeout_s) as scope:
                await self._tree.restart(node, is_alone=is_alone, is_forced=is_forced)
            if scope.cancelled_caught:
                raise StartError(f"{node.name} is still not serving {timeout_s} s after its restart")
        return await self._wait_whole(node)

    async def restart_each(self, plans: Sequence[NodePlan]) -> list[str]:
        """Restart nodes, replicas first, to apply settings that are only read at startup.

        Returns the errors. If a node does not come back, the remaining nodes are not restarted.
        """
        left = {plan.node_id: plan for plan in plans}
        while left:
            try:
                # Each switchover changes the roles.
                look = await self._look()
                nodes = () if look is None else look.report.nodes
                replicas = [node.node_id for node in nodes if node.role == "replica" and node.node_id in left]
                plan = left.pop((replicas or list(left))[0])
                log.info("restarting %s to apply its new settings", plan.name)
                await self.restart(plan.name)
            except SupervisorError as exc:
                log.error("%s", exc)
                return [str(exc)]
        return []

    def _child_of(self, plan: NodePlan) -> Child:
        for node in self._tree.nodes:
            if node.plan and node.plan.node_id == plan.node_id:
                return node
        raise InputError(f"node {plan.name} is being removed from the cluster")

    async def _wait_for_replicas(self, node: Child, *, is_forced: bool) -> bool:
        """Wait until the other replicas of the node's shard are up to date or have stopped making progress.

        Returns True if no replica can take over from the node.
        """
        timeout_ms = FORCED_TIMEOUT_MS if is_forced else SYNC_TIMEOUT_MS
        look, copies = await self._wait(node, missing_copies, "before restarting it", timeout_ms=timeout_ms)
        if copies:
            log.warning("restarting %s without waiting any longer for %s", node.name, few(copies))
            return True
        return look is None or node.name in lone_primaries(look)

    async def _wait_whole(self, node: Child) -> str:
        """Wait until a restarted node is in sync. Return a warning if it stops making progress."""
        _look, copies = await self._wait(node, missing_copy, "to finish syncing", timeout_ms=SYNC_TIMEOUT_MS)
        return f"{node.name} has not finished syncing; check its progress with `status`" if copies else ""

    async def _wait(
        self,
        node: Child,
        missing: Callable[[Look, str], Mapping[str, bool]],
        purpose: str,
        *,
        timeout_ms: int,
    ) -> tuple[Look | None, list[str]]:
        """Wait until no replica is lagging, or the lagging ones stall. Return the last cluster state and
        their names.
        """
        assert node.plan is not None, "the child is a node, not the bus"
        began_ms = got_on_ms = clock.monotonic_ms()
        said = ""
        while (look := await self._look()) and (copies := missing(look, node.plan.node_id)):
            now_ms = clock.monotonic_ms()
            if any(copies.values()):
                got_on_ms = now_ms
            if now_ms - got_on_ms >= PATIENCE_MS or now_ms - began_ms >= timeout_ms:
                return look, list(copies)
            if said != (said := few(list(copies))):
                log.info("%s: waiting for %s %s", node.name, said, purpose)
            await trio.sleep(LOOK_S)
        return look, []

    async def _look(self) -> Look | None:
        """Return the current cluster state, or None if it is unavailable, in which case callers do not
        wait.
        """
        look = partial(look_around, self._directory, self._tree.config)
        try:
            return await trio.to_thread.run_sync(look, abandon_on_cancel=True)
        except SupervisorError as exc:
            log.warning("cannot get the state of the other nodes: %s", exc)
            return None
