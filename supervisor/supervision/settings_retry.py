"""Retries settings changes that nodes missed because they were not responding."""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial

import trio

from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory.cluster_config import NodePlan
from pycluster.supervisor.provisioning.live_settings import ApplyResult, apply_to_running_nodes
from pycluster.supervisor.supervision.process_tree import ProcessTree

log = logging.getLogger(__name__)

RETRY_DELAY_S = 0.5
"""Delay between attempts on a busy node."""


class SettingsRetrier:
    """Tracks and retries the settings that running nodes have not applied. A restarted node gets them at
    startup.

    Args:
        tree: The cluster's processes.
        restart_each: Restarts nodes, for settings that are only read at startup.
        change_lock: The lock that is held while settings change.
    """

    def __init__(
        self,
        tree: ProcessTree,
        restart_each: Callable[[Sequence[NodePlan]], Awaitable[list[str]]],
        change_lock: trio.Lock,
    ) -> None:
        self._directory = tree.directory
        self._tree = tree
        self._restart_each = restart_each
        self._change_lock = change_lock
        self._pending: dict[tuple[str, ProcessIdentity], frozenset[str]] = {}
        self._has_pending = trio.Event()

    def record_pending(self, missed: Mapping[str, Iterable[str]]) -> None:
        """Record, by node id, the names of the settings that each node's current process has not applied."""
        for each in self._tree.nodes:
            if each.plan and each.identity and (names := missed.get(each.plan.node_id)):
                process = (each.plan.node_id, each.identity)
                self._pending[process] = self._pending.get(process, frozenset()) | set(names)
        if self._pending:
            self._has_pending.set()

    def pending_names(self, node_id: str) -> frozenset[str]:
        """Return the names of the settings that a node's current process has not applied."""
        for each in self._tree.nodes:
            if each.plan and each.identity and each.plan.node_id == node_id:
                return self._pending.get((node_id, each.identity), frozenset())
        return frozenset()

    def record_applied(self, node_id: str, names: Iterable[str]) -> None:
        """Record that a node has applied pending settings by itself. The caller must hold the lock."""
        for process in [each for each in self._pending if each[0] == node_id]:
            self._pending[process] -= set(names)

    async def run(self) -> None:
        """Retry the pending settings until cancelled."""
        while True:
            await self._has_pending.wait()
            await trio.sleep(RETRY_DELAY_S)
            async with self._change_lock:
                for line in await self.retry_once():
                    log.info("%s", line)

    async def retry_once(self) -> list[str]:
        """Retry each node with pending settings once, and return the resulting messages. The caller must hold
        the lock.
        """
        running = {(each.plan.node_id, each.identity) for each in self._tree.nodes if each.plan}
        self._pending = {each: names for each, names in self._pending.items() if names and each in running}
        self._has_pending = trio.Event()
        lines: list[str] = []
        for each in self._tree.nodes:
            if each.plan is None or each.identity is None:
                continue
            process = (each.plan.node_id, each.identity)
            if names := self._pending.get(process):
                outcome = await self._apply(each.plan, names)
                del self._pending[process]
                self.record_pending(outcome.unapplied_settings)
                if not outcome.unapplied_settings:
                    lines.append(f"{each.name} has applied its pending settings")
                lines += [*outcome.problems, *await self._restart_each(outcome.to_restart)]
        return lines

    async def _apply(self, plan: NodePlan, names: frozenset[str]) -> ApplyResult:
        config = self._tree.config
        change = partial(apply_to_running_nodes, self._directory, config, config, dropped=names, only=(plan,))
        return await trio.to_thread.run_sync(change)
