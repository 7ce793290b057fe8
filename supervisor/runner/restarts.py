"""Planned node restarts: one node at a time, and only after another node of the same shard can take over."""

import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from functools import partial
from pathlib import Path

import trio

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.cluster.controller.failover_waits import REPAIR_WAIT, START_WAIT
from pycluster.cluster.messages.readiness import Obstacle
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import NodePlan
from pycluster.supervisor.directory.bus_state import load_persistent_state
from pycluster.supervisor.errors import InputError, StartError, SupervisorError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.backfills import (
    AOF_TIMEOUT_S,
    ProgressNotes,
    check_progress,
    describe_slow_aof,
    query_status,
)
from pycluster.supervisor.monitoring.convergence import has_quorum
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.monitoring.report.redundancy import (
    ClusterState,
    unsynced_peers,
    unsynced_self,
)
from pycluster.supervisor.processes.process import SAVING_TIMEOUT_MS
from pycluster.supervisor.runner.children import Child
from pycluster.supervisor.runner.disk_probe import is_stalled
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.rolling_restart.nodes import next_to_restart
from pycluster.supervisor.runner.rolling_restart.replacement import collect_cluster_state
from pycluster.supervisor.wording import join_truncated

log = logging.getLogger(__name__)

SERVE_TIMEOUT_S = 30
"""Timeout for a node to start serving, excluding the time to save and load its data."""
STALL_TIMEOUT_MS = 10_000
"""How long to wait for replicas that make no progress. Restarting without a replica loses nothing, but the
data is unavailable meanwhile.
"""
SYNC_TIMEOUT_MS = 600_000
"""How long to wait for replicas that are making progress."""
FORCED_TIMEOUT_MS = 60_000
"""How long a forced restart waits for replicas. Data that the replicas lack is lost, but the node has to stop
soon.
"""
QUORUM_TIMEOUT_S = 30
"""How long a step of a rolling restart waits for a quorum that was lost since the previous step."""
DISK_TIMEOUT_S, FORCED_DISK_TIMEOUT_S = 60, 5
"""How long a restart waits for a stalled disk while the node keeps serving."""
STALLED_KILL_TIMEOUT_S = 60
"""How long a forced restart on a stalled disk waits for the new process. The old one is killed sooner."""
POLL_INTERVAL_S = 0.2
BLOCKED_POLL_INTERVAL_S = 3
"""How often a restart checks whether the shard waits for an operator. The check queries all other hosts."""


class NodeRestarter:
    """Performs all planned restarts of one host's nodes."""

    def __init__(self, tree: ProcessTree) -> None:
        self._tree = tree
        self._lock = trio.Lock()

    async def restart(self, name: str, *, is_forced: bool = False, needs_quorum: bool = False) -> str:
        """Restart a node gracefully, and wait until it serves and is in sync.

        With `is_forced`, data that no other node has is discarded instead of being saved first. With
        `needs_quorum`, the node is not stopped without a quorum, which a switchover needs.

        Returns:
            A warning if the node's sync makes no progress, otherwise an empty string.

        Raises:
            InputError: there is no such node.
            StartError: the node keeps serving because it cannot save data that no other node has or because
                no replica becomes ready, a required quorum is missing, the disk has stalled, the node does
                not come back, or its shard waits for the repair or the start of another node.
        """
        node = self._tree.config.find_node(name)
        process_at_request = self._child_of(node).identity
        # Outside the lock, so that a forced restart does not queue behind a wait for the disk.
        stalled = await self._check_disks(node, is_forced=is_forced)
        async with self._lock:
            node = self._tree.config.find_node(name)
            child = self._child_of(node)
            await self._wait_for_replicas(node, is_forced=is_forced)
            while not is_forced and await self._wait_until_promotable(node):
                await self._wait_for_replicas(node, is_forced=False)
            if needs_quorum:
                await self._check_quorum(node)
            # The node may have to save its data and then load it again.
            timeout_s, process = SERVE_TIMEOUT_S + 2 * SAVING_TIMEOUT_MS // 1_000, child.identity
            if process_at_request in (None, process):
                replace, replaced = partial(self._tree.restart, child, is_forced=is_forced), process
            else:
                # The node has restarted since this request, for example because of a forced restart.
                replaced = process_at_request
                replace = partial(self._tree.wait_replaced, child, replaced)
            with trio.move_on_after(STALLED_KILL_TIMEOUT_S if stalled else timeout_s) as scope:
                await self._run_unless_blocked(replace, child, node, replaced)
            if scope.cancelled_caught and stalled:
                raise StartError(
                    f"{node.name} was stopped, and restarts once the disk of {stalled} completes writes again"
                )
            if scope.cancelled_caught and process is not None and process.is_alive():
                raise StartError(
                    f"{node.name} is still saving or waiting for its disk after {timeout_s} s, and restarts "
                    "once it has finished. Check the disk, or lose the unsaved data with `restart --force`"
                )
            if scope.cancelled_caught:
                raise StartError(f"{node.name} is still not serving {timeout_s} s after its restart")
        _state, lagging = await self._wait_for_catch_up(node, unsynced_self, "to finish syncing")
        return f"{node.name} has not finished syncing; check its progress with `status`" if lagging else ""

    async def restart_each(self, plans: Sequence[NodePlan]) -> list[str]:
        """Restart nodes, replicas first, to apply settings that are only read at startup.

        Returns the errors. If a node does not come back, the remaining nodes are not restarted.
        """
        remaining = {plan.node_id: plan for plan in plans}
        while remaining:
            try:
                state = await self._cluster_state()
                plan = remaining.pop(next_to_restart(remaining, state.report.nodes if state else ()))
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

    async def _run_unless_blocked(
        self,
        replace: Callable[[], Awaitable[None]],
        child: Child,
        node: NodePlan,
        replaced: ProcessIdentity | None,
    ) -> None:
        """Run `replace`. Raise `StartError` if the new process waits for another node that needs an operator.

        That node's restart would otherwise queue behind this one.
        """
        error: SupervisorError | OSError | None = None

        async def watch() -> None:
            nonlocal error
            reason = await self._wait_until_blocked(child, node, replaced)
            status = format_command("status", self._tree.directory.path)
            error = StartError(
                f"{node.name} has restarted, but its shard is DOWN and waits for {reason}; run `{status}` "
                "for the command"
            )
            tasks.cancel_scope.cancel()

        async with trio.open_nursery() as tasks:
            tasks.start_soon(watch)
            try:
                await replace()
            except (SupervisorError, OSError) as exc:  # the nursery would wrap it in a group
                error = exc
            tasks.cancel_scope.cancel()
        if error is not None:
            raise error

    async def _wait_until_blocked(
        self, child: Child, node: NodePlan, replaced: ProcessIdentity | None
    ) -> str:
        """Return the shard's wait for a repair or a start, once it has outlasted the node timeout."""
        previous, since_ms = "", 0
        while True:
            await trio.sleep(BLOCKED_POLL_INTERVAL_S)
            reason = ""
            if child.identity not in (None, replaced) and not child.is_loading:
                reason = await trio.to_thread.run_sync(self._query_wait, node, abandon_on_cancel=True)
            if reason != previous:
                previous, since_ms = reason, clock.monotonic_ms()
            elif REPAIR_WAIT in reason or reason.endswith(START_WAIT):
                timeout_ms = spec_fields_from_settings(self._tree.config.settings)["node_timeout_ms"]
                if clock.monotonic_ms() - since_ms > timeout_ms:
                    return reason

    def _query_wait(self, node: NodePlan) -> str:
        """Return the wait of a node's shard, or "" if the node has not reached its bus. Blocks."""
        host = HostState(self._tree.directory, self._tree.config)
        if host.bus_status is None or node.node_id in host.bus_status.unlinked:
            return ""
        return host.node_waits.get(node.node_id, "")

    async def _check_disks(self, node: NodePlan, *, is_forced: bool) -> Path | None:
        """Wait for the disks that a restart needs. Return the stalled folder that a forced restart ignores.

        Raises:
            StartError: a disk has stalled, so stopping the node would make its data unavailable.
        """
        directory = self._tree.directory
        for folder in (directory.path, directory.node_directory(node)):
            if not await is_stalled(folder, timeout_s=FORCED_DISK_TIMEOUT_S if is_forced else DISK_TIMEOUT_S):
                continue
            problem = f"{node.name} was not restarted, because the disk of {folder} has stalled"
            if not is_forced:
                raise StartError(f"{problem}; restore the disk, and repeat the command")
            is_stopping = self._child_of(node).restart_requested
            if folder == directory.path and not is_stopping and await self._is_needed_for_quorum():
                raise StartError(
                    f"{problem}. Without that disk, no replica can take over and no node can start; restore "
                    "the disk, and repeat the command"
                )
            return folder
        return None

    async def _is_needed_for_quorum(self) -> bool:
        """Return whether no cluster map can be committed without this host's disk."""
        state = await trio.to_thread.run_sync(load_persistent_state, self._tree.directory)
        return not state.committed_map.has_quorum(state.committed_map.hosts_by_id.keys() - {state.host_id})

    async def _check_quorum(self, node: NodePlan) -> None:
        """Raise `StartError` unless a quorum is known to exist now."""
        try:
            if await has_quorum(self._tree.directory, timeout_s=QUORUM_TIMEOUT_S):
                return
        except OSError as exc:
            raise StartError(
                f"{node.name} was not restarted, because the lease is unreadable: {exc}"
            ) from exc
        raise StartError(
            f"{node.name} was not restarted, because the cluster has lost its quorum; start the "
            "unreachable hosts that `status` shows, and repeat the command"
        )

    async def _wait_for_replicas(self, node: NodePlan, *, is_forced: bool) -> None:
        """Wait until the other replicas of the node's shard are up to date or have stalled."""
        timeout_ms = FORCED_TIMEOUT_MS if is_forced else SYNC_TIMEOUT_MS
        state, lagging = await self._wait_for_catch_up(
            node, unsynced_peers, "before restarting it", timeout_ms=timeout_ms
        )
        for each in state.report.nodes if state and not is_forced else ():
            if each.role == "replica" and each.primary == node.name and each.settings_problem:
                raise StartError(
                    f"{node.name} was not restarted, because its replica {each.name} "
                    f"{each.settings_problem}; restart {each.name} first"
                )
        if lagging:
            log.warning("restarting %s without waiting any longer for %s", node.name, join_truncated(lagging))

    async def _wait_until_promotable(self, node: NodePlan) -> bool:
        """Wait until a replica has the AOF, indexes and settings to take over. Return whether it waited.

        If the replicas only refuse writes, the node does not switch over, and restarts from its files.
        """
        node_id, has_waited, last_progress_ms = node.node_id, False, clock.monotonic_ms()
        notes = ProgressNotes(partial(log.info, "%s: %s", node.name))
        while True:
            status = await trio.to_thread.run_sync(query_status, self._tree.directory, abandon_on_cancel=True)
            if status is None:
                return has_waited
            unready = {each.obstacle: each.name for each in status.unready if each.awaited_by == node_id}
            waited_ms = clock.monotonic_ms() - last_progress_ms
            if backfills := [each for each in status.backfills if each.awaited_by == node_id]:
                check_progress(backfills)
                notes.show(backfills)
                last_progress_ms = clock.monotonic_ms()
            elif writing := unready.get(Obstacle.INCOMPLETE_AOF.value):
                if not has_waited:
                    log.info("%s: waiting until %s has completed its AOF", node.name, writing)
                if waited_ms >= AOF_TIMEOUT_S * 1_000:
                    raise StartError(f"{node.name} was not restarted, because {describe_slow_aof(writing)}")
            elif not (outdated := unready.get(Obstacle.OUTDATED_SETTINGS.value)):
                return has_waited
            elif waited_ms >= STALL_TIMEOUT_MS:
                raise StartError(
                    f"{node.name} was not restarted, because its replica {outdated} has not applied the "
                    "cluster-wide settings; `status` shows why, and `restart --force` does not wait"
                )
            has_waited = True
            await trio.sleep(POLL_INTERVAL_S)

    async def _wait_for_catch_up(
        self,
        node: NodePlan,
        missing: Callable[[ClusterState, str], Mapping[str, bool]],
        purpose: str,
        *,
        timeout_ms: int = SYNC_TIMEOUT_MS,
    ) -> tuple[ClusterState | None, list[str]]:
        """Wait until no replica is lagging, or the lagging replicas stall. Return the last cluster state and
        the names of the lagging replicas.
        """
        started_ms = last_progress_ms = clock.monotonic_ms()
        last_logged = ""
        while (state := await self._cluster_state()) and (lagging := missing(state, node.node_id)):
            now_ms = clock.monotonic_ms()
            if any(lagging.values()):
                last_progress_ms = now_ms
            if now_ms - last_progress_ms >= STALL_TIMEOUT_MS or now_ms - started_ms >= timeout_ms:
                return state, list(lagging)
            if last_logged != (last_logged := join_truncated(list(lagging))):
                log.info("%s: waiting for %s %s", node.name, last_logged, purpose)
            await trio.sleep(POLL_INTERVAL_S)
        return state, []

    async def _cluster_state(self) -> ClusterState | None:
        """Return the current cluster state, or None if it is unavailable, in which case callers do not
        wait.
        """
        collect = partial(collect_cluster_state, self._tree.directory, self._tree.config)
        try:
            return await trio.to_thread.run_sync(collect, abandon_on_cancel=True)
        except SupervisorError as exc:
            log.warning("cannot get the state of the other nodes: %s", exc)
            return None
