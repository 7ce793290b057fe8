"""Applies the cluster map's settings to this host, and this host's settings to its nodes."""

import logging
from collections.abc import Awaitable, Callable, Collection, Mapping, Sequence
from functools import partial

import attrs
import trio

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.messages.local import (
    MessageError,
    UnknownMessageError,
    decode,
    encode,
)
from pycluster.cluster.messages.settings import (
    HostSettingsReport,
    NodeSettingsReport,
    SettingsUpdate,
    WatchSettings,
)
from pycluster.runtime.frames import FrameError, FrameStream
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.redis_conf import KEPT_NAME, ConfigFileError
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, users_in_setting_names
from pycluster.supervisor.changes.initial_persistence import start_initial_files
from pycluster.supervisor.changes.live_settings import (
    ApplyResult,
    NodeProgress,
    apply_to_running_nodes,
    drop_node_overrides,
    users_saved_by_nodes,
)
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.facts import received_facts
from pycluster.supervisor.configuration.local_users import has_missed_deletions, without_deleted_users
from pycluster.supervisor.configuration.port_entries import names_at_port, port_entries
from pycluster.supervisor.configuration.port_facts import setting_fact, with_port_facts
from pycluster.supervisor.configuration.settings import describe_changes
from pycluster.supervisor.configuration.users import lines_by_name
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.runner.children import Child
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.wording import group_by_problem
lazy from pycluster.node.settings.override_file import update_users

log = logging.getLogger(__name__)

RECONNECT_DELAY_S = 0.1
RETRY_DELAY_S = 5.0
"""Delay before retrying a change that failed, for example on a full disk."""
NODE_RETRY_DELAY_S = 0.5
"""Delay between attempts on a node that is not responding."""
REPORT_TIMEOUT_S = 1.0
"""How long a report waits for a change that is in progress."""
APPLY_TIMEOUT_S = 4.5
"""How long the author of a change waits for this host's nodes. Busy nodes may apply it later."""
PROXY_TIMEOUT_S = 2.0
"""Timeout for the proxy to apply a setting; it may still apply it later."""


@attrs.define
class SettingsSync:
    """Applies the cluster map's settings, and retries the nodes that lag, while `run` is active.

    Args:
        tree: The cluster's processes.
        progress: The nodes' progress after the changes that `up` has made before this supervisor started.
        restart_each: Restarts nodes, for settings that are only read at startup.
        on_change: Called with the old and the new config, before the new one is stored.
    """

    _tree: ProcessTree
    _progress: Mapping[ProcessIdentity, NodeProgress]
    _restart_each: Callable[[Sequence[NodePlan]], Awaitable[list[str]]]
    _on_change: Callable[[ClusterConfig, ClusterConfig], Awaitable[None]]
    _applied: trio.Event = attrs.field(factory=trio.Event)
    _is_due: trio.Event = attrs.field(factory=trio.Event)
    _to_restart: list[NodePlan] = attrs.field(factory=list)
    version: int = -1
    """The version of the settings that were applied last, or -1."""
    failure: str = ""
    """Why this host cannot apply the newest settings at all; empty if it can."""

    async def run(self) -> None:
        """Subscribe to settings changes from the bus until cancelled, reconnecting when it restarts."""
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._retry_nodes)
            while True:
                try:
                    stream = await trio.open_unix_socket(self._tree.directory.bus_socket)
                    async with FrameStream(stream) as frames:
                        await self._listen(frames)
                except (OSError, trio.BrokenResourceError, FrameError, MessageError) as exc:
                    log.debug("waiting for settings updates from the bus: %s", exc)
                await trio.sleep(RECONNECT_DELAY_S)

    async def apply_to_nodes(
        self, before: ClusterConfig, after: ClusterConfig, dropped: Collection[str] = ()
    ) -> ApplyResult:
        """Run `apply_to_running_nodes`, and schedule the retries. The caller must hold the change lock."""
        apply = partial(apply_to_running_nodes, dropped=dropped, previous=self._progress)
        outcome = await trio.to_thread.run_sync(apply, self._tree.directory, before, after)
        self._progress = dict(outcome.progress)
        if any(each.silence for each in self._progress.values()):
            self.schedule_retry()
        return outcome

    async def rebalance_memory(self, before: ClusterConfig) -> None:
        """Redistribute `--cache` after nodes were added or removed. `before` is the previous config."""
        if not before.cache:
            return
        outcome = await self.apply_to_nodes(before, self._tree.config)
        for problem in outcome.problems:
            log.warning("%s", problem)

    async def prepare_entries(self, before: ClusterConfig, after: ClusterConfig) -> set[str]:
        """Log the changed cluster-wide entries, remove their per-node overrides, and return their names."""
        names = {
            name
            for name in before.common.keys() | after.common.keys()
            if before.common.get(name) != after.common.get(name)
        }
        # The nodes have already deleted the users whose tombstones the map has dropped.
        names -= {
            name
            for name in names - after.common.keys()
            if name.startswith(USER_SETTING_PREFIX) and not before.common[name].value
        }
        if has_missed_deletions(before.common, after.common):
            # Each node deletes the unlisted users in its memory itself (`node/member/cluster_users.py`).
            unlisted = await trio.to_thread.run_sync(users_saved_by_nodes, self._tree.directory, after)
            unlisted |= lines_by_name(before.settings).keys() - lines_by_name(after.settings).keys()
            names |= {USER_SETTING_PREFIX + user for user in unlisted}
        given = without_deleted_users(before.given, before.common, after.common)
        for line in describe_changes(
            before.settings, attrs.evolve(before, settings=given, common=after.common).settings
        ):
            log.info("cluster-wide change: %s", line)
        for entry in port_entries(sorted(names)):
            action = "set by a client" if entry.name in after.common else "reset"
            log.info("cluster-wide change: %s of %s was %s", entry.setting, entry.scope, action)
        await trio.to_thread.run_sync(self._drop_node_overrides, after, names)
        return names

    def schedule_retry(self) -> None:
        """Reconcile the nodes soon, for example because one was starting during the previous attempt."""
        self._is_due.set()

    def progress_of(self, node: Child) -> NodeProgress:
        """Return the progress of a node's current process."""
        return (node.identity and self._progress.get(node.identity)) or NodeProgress()

    async def wait_for_version(self, version: int) -> None:
        """Wait until settings of at least this version have been applied."""
        while self.version < version:
            await self._applied.wait()

    async def wait_applied(self, since: int) -> tuple[str, bool]:
        """Wait up to `APPLY_TIMEOUT_S` for the nodes to apply settings newer than version `since`.

        Returns the problems as text, if any, and whether nodes rejected the settings.
        """
        with trio.move_on_after(APPLY_TIMEOUT_S):
            await self.wait_for_version(since + 1)
            nodes = {each.name: self.progress_of(each) for each in self._tree.nodes}
            problems = [(name, text) for name, each in nodes.items() if (text := each.describe(since))]
            is_rejected = any(each.rejections(since) for each in nodes.values())
            return "; ".join(group_by_problem(problems, " ")), is_rejected
        return self.failure or "its nodes will apply the change as soon as they can", bool(self.failure)

    async def report(self, since: int, other_problem: str) -> HostSettingsReport:
        """Return the applied versions, after a short wait for settings newer than version `since`.

        `other_problem` is the reason, if any, why this host has not applied entries other than node settings.
        """
        with trio.move_on_after(REPORT_TIMEOUT_S):
            await self.wait_for_version(since + 1)
        progress = {each.plan.node_id: self.progress_of(each) for each in self._tree.nodes if each.plan}
        nodes = tuple(
            NodeSettingsReport(node_id=node_id, version=each.version, problem=each.describe())
            for node_id, each in progress.items()
        )
        problem = "; ".join(filter(None, (self.failure, other_problem)))
        return HostSettingsReport(version=self.version, problem=problem, nodes=nodes)

    async def _retry_nodes(self) -> None:
        while True:
            await self._is_due.wait()
            await trio.sleep(NODE_RETRY_DELAY_S)
            async with self._tree.change_lock:
                self._is_due = trio.Event()
                lagging = {each: self.progress_of(each).describe() for each in self._tree.nodes}
                outcome = await self.apply_to_nodes(self._tree.config, self._tree.config)
                for each, old in lagging.items():
                    if (new := self.progress_of(each).describe()) != old:
                        log.info("%s %s", each.name, new or "has applied its pending settings")
                plans, self._to_restart = [*self._to_restart, *outcome.to_restart], []
                await self._restart_each(plans)

    async def _listen(self, frames: FrameStream) -> None:
        await frames.send(encode(WatchSettings(request_id=0)))
        while (frame := await frames.receive()) is not None:
            try:
                message = decode(frame)
            except UnknownMessageError:
                continue
            if isinstance(message, SettingsUpdate):
                await self._apply_with_retry(message.settings)

    async def _apply_with_retry(self, common: ClusterSettings) -> None:
        while True:
            async with self._tree.change_lock:
                try:
                    if common.version < (self._tree.config.common_version or 0):
                        # A plan has applied newer entries while this update waited for the lock.
                        common = (await self._tree.load_map()).settings
                    await self._apply(self._tree.config.with_cluster_wide_settings(common))
                    break
                except (SupervisorError, OSError) as exc:
                    log.error("cannot apply the cluster-wide settings: %s", exc)
                    self.failure = str(exc)
            await trio.sleep(RETRY_DELAY_S)
        self.failure = ""
        self.version = common.version
        self._applied.set()
        self._applied = trio.Event()

    async def _apply(self, after: ClusterConfig) -> None:
        before = self._tree.config
        # A port's new option replaces a discarded override at once, or its previous limit could evict keys.
        discarded = {setting_fact(*each) for each in port_entries(before.common.keys() - after.common.keys())}
        after = with_port_facts(
            after, {name: each for name, each in received_facts(after).items() if name in discarded}
        )
        # Processes that start in the meantime get the new settings. The file is written last, so that the
        # next supervisor redoes the change if this one exits early.
        self._tree.apply_config(after)
        try:
            names = await self.prepare_entries(before, after)
            outcome = await self.apply_to_nodes(before, after, names)
            if outcome.to_restart:
                self._to_restart += outcome.to_restart
                self.schedule_retry()
            if not names:
                return
            start_files = partial(start_initial_files, self._tree.directory, before, after, dropped=names)
            await trio.to_thread.run_sync(start_files)
            await self._on_change(before, after)
            await self._tree.store_config(after)
        except BaseException:
            # Clear the version, so that restoring the old config does not revert the nodes' settings.
            self._tree.apply_config(attrs.evolve(before, common_version=None))
            raise
        with trio.move_on_after(PROXY_TIMEOUT_S):
            await self._tree.proxy.wait_applied()
        for problem in outcome.problems:
            log.warning("%s", problem)

    def _drop_node_overrides(self, after: ClusterConfig, names: Collection[str]) -> None:
        """Remove the per-node overrides that nodes have saved for their next start."""
        settings = [name for name in names if not name.startswith(USER_SETTING_PREFIX)]
        drop_node_overrides(
            self._tree.directory,
            after,
            lambda plan: dict.fromkeys(names_at_port(settings, plan.plain_port), ""),
        )
        values = {name: each.value for name, each in after.common.items()}
        rules = {user: values.get(USER_SETTING_PREFIX + user, "") for user in users_in_setting_names(names)}
        for plan in after.nodes if rules else ():
            folder = self._tree.directory.node_directory(plan)
            try:
                update_users(folder, rules)
            except ConfigFileError as exc:
                raise InputError(f"{folder / KEPT_NAME}: {exc}") from exc
