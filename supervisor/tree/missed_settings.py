"""Retries settings changes that nodes missed because they were not responding."""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial

import trio

from pycluster.runtime.processes import ProcessIdentity
from pycluster.supervisor.directory.cluster_config import NodePlan
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.plan.live_settings import Outcome, change_running
from pycluster.supervisor.tree.tree import ProcessTree

log = logging.getLogger(__name__)

RETRY_S = 0.5
"""Delay between attempts on a busy node."""


class MissedSettings:
    """Tracks and retries the settings that running nodes have not applied. A restarted node gets them at
    startup.

    Args:
        directory: The cluster directory.
        tree: The cluster's processes.
        restart_each: Restarts nodes, for settings that are only read at startup.
        changing: The lock that is held while settings change.
    """

    def __init__(
        self,
        directory: ClusterDirectory,
        tree: ProcessTree,
        restart_each: Callable[[Sequence[NodePlan]], Awaitable[list[str]]],
        changing: trio.Lock,
    ) -> None:
        self._directory = directory
        self._tree = tree
        self._restart_each = restart_each
        self._changing = changing
        self._missed: dict[tuple[str, ProcessIdentity], frozenset[str]] = {}
        self._is_needed = trio.Event()

    def note(self, missed: Mapping[str, Iterable[str]]) -> None:
        """Record, by node id, the names of the settings that each node's current process has not applied."""
        for each in self._tree.nodes:
            if each.plan and each.identity and (names := missed.get(each.plan.node_id)):
                process = (each.plan.node_id, each.identity)
                self._missed[process] = self._missed.get(process, frozenset()) | set(names)
        if self._missed:
            self._is_needed.set()

    async def run(self) -> None:
        """Retry the pending settings until cancelled."""
        while True:
            await self._is_needed.wait()
            await trio.sleep(RETRY_S)
            async with self._changing:
                for line in await self.hand_on():
                    log.info("%s", line)

    async def hand_on(self) -> list[str]:
        """Retry each node with pending settings once, and return the resulting messages. The caller must hold
        the lock.
        """
        lacking, self._missed, self._is_needed = self._missed, {}, trio.Event()
        lines: list[str] = []
        for each in self._tree.nodes:
            if each.plan is None or each.identity is None:
                continue
            if names := lacking.get((each.plan.node_id, each.identity)):
                outcome = await self._change(each.plan, names)
                self.note(outcome.missed)
                if not outcome.missed:
                    lines.append(f"{each.name} has applied its pending settings")
                lines += [*outcome.problems, *await self._restart_each(outcome.to_restart)]
        return lines

    async def _change(self, plan: NodePlan, names: frozenset[str]) -> Outcome:
        config = self._tree.config
        change = partial(change_running, self._directory, config, config, dropped=names, only=(plan,))
        return await trio.to_thread.run_sync(change)
