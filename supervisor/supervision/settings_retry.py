"""Retries settings changes that nodes missed because they were not responding."""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping, Sequence
from functools import partial

import trio

from pycluster.supervisor.directory.cluster_config import NodePlan
from pycluster.supervisor.provisioning.live_settings import ApplyResult, apply_to_running_nodes
from pycluster.supervisor.supervision.process_tree import ProcessTree
from pycluster.supervisor.supervision.unapplied_settings import UnappliedSettings

log = logging.getLogger(__name__)

RETRY_DELAY_S = 0.5
"""Delay between attempts on a busy node."""


class SettingsRetrier:
    """Retries the settings that running nodes have missed.

    Args:
        tree: The cluster's processes.
        unapplied: The settings that nodes lack.
        restart_each: Restarts nodes, for settings that are only read at startup.
        change_lock: The lock that is held while settings change.
    """

    def __init__(
        self,
        tree: ProcessTree,
        unapplied: UnappliedSettings,
        restart_each: Callable[[Sequence[NodePlan]], Awaitable[list[str]]],
        change_lock: trio.Lock,
    ) -> None:
        self._directory = tree.directory
        self._tree = tree
        self._restart_each = restart_each
        self._change_lock = change_lock
        self.unapplied = unapplied
        self._has_pending = trio.Event()

    def record(self, outcome: ApplyResult) -> None:
        """Record the result of an attempt to apply settings, and retry the nodes that missed them."""
        self.unapplied.record(outcome)
        if outcome.unapplied_settings:
            self._has_pending.set()

    def record_pending(self, missed: Mapping[str, Iterable[str]]) -> None:
        """Retry these settings, which are given by node id."""
        self.unapplied.record_pending(missed)
        self._has_pending.set()

    async def run(self) -> None:
        """Retry the pending settings until cancelled."""
        while True:
            # The first round retries the settings that the previous supervisor has left.
            async with self._change_lock:
                self._has_pending = trio.Event()
                for line in await self.retry_once():
                    log.info("%s", line)
            await self._has_pending.wait()
            await trio.sleep(RETRY_DELAY_S)

    async def retry_once(self) -> list[str]:
        """Retry each node with pending settings once, and return the resulting messages. The caller must hold
        the lock.
        """
        lines: list[str] = []
        for each in self._tree.nodes:
            if each.plan and (names := self.unapplied.pending_names(each.plan.node_id)):
                outcome = await self._apply(each.plan, names)
                if not outcome.unapplied_settings:
                    self.unapplied.discard(each.plan.node_id, names)
                self.record(outcome)
                if not (outcome.unapplied_settings or outcome.settings_rejected):
                    lines.append(f"{each.name} has applied its pending settings")
                lines += [*outcome.problems, *await self._restart_each(outcome.to_restart)]
        return lines

    async def _apply(self, plan: NodePlan, names: frozenset[str]) -> ApplyResult:
        config = self._tree.config
        change = partial(apply_to_running_nodes, self._directory, config, config, dropped=names, only=(plan,))
        return await trio.to_thread.run_sync(change)
