"""Applies cluster-wide settings to this host's nodes as the bus receives them."""

import logging
from collections.abc import Callable, Collection
from functools import partial

import trio

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.messages.local import (
    BusStatusRequest,
    MessageError,
    UnknownMessageError,
    decode,
    encode,
)
from pycluster.cluster.messages.settings import SettingsUpdate, WatchSettings
from pycluster.runtime.frames import FrameError, FrameStream
from pycluster.runtime.redis_conf import KEPT_NAME, ConfigFileError
from pycluster.runtime.user_lines import USER_SETTING_PREFIX, users_in_setting_names
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError, SupervisorError
from pycluster.supervisor.provisioning.initial_persistence import start_initial_files
from pycluster.supervisor.provisioning.live_settings import apply_to_running_nodes, drop_node_overrides
from pycluster.supervisor.settings.port_entries import names_at_port, port_entries
from pycluster.supervisor.settings.settings import describe_changes
from pycluster.supervisor.supervision.process_tree import ProcessTree
from pycluster.supervisor.supervision.settings_retry import SettingsRetrier

log = logging.getLogger(__name__)

RECONNECT_DELAY_S = 0.1
RETRY_DELAY_S = 5.0
"""Delay before retrying a change that failed, for example on a full disk."""
APPLY_TIMEOUT_S = 4.5
"""How long the author of a change waits for this host's nodes. Busy nodes may apply it later."""
PROXY_TIMEOUT_S = 2.0
"""Timeout for the proxy to apply a setting; it may still apply it later."""


class SettingsSync:
    """Applies the cluster map's settings while `run` is active.

    Args:
        tree: The cluster's processes.
        retrier: Retries the nodes that do not respond.
        change_lock: The lock that is held while settings change.
        on_change: Called with the old and the new config, before the new one is stored.
    """

    def __init__(
        self,
        tree: ProcessTree,
        retrier: SettingsRetrier,
        change_lock: trio.Lock,
        on_change: Callable[[ClusterConfig, ClusterConfig], None],
    ) -> None:
        self._directory = tree.directory
        self._tree = tree
        self._retrier = retrier
        self._change_lock = change_lock
        self._on_change = on_change
        self._version = -1
        self._problems: list[str] = []
        self._settings_rejected = False
        self._applied = trio.Event()
        self._missed_versions: dict[str, int] = {}
        """Maps each node id to the latest version that the node failed to apply at the first attempt."""

    @property
    def version(self) -> int:
        """The version of the settings that were applied last, or -1."""
        return self._version

    async def run(self) -> None:
        """Subscribe to settings changes from the bus until cancelled, reconnecting when it restarts."""
        while True:
            try:
                async with FrameStream(await trio.open_unix_socket(self._directory.bus_socket)) as frames:
                    await self._listen(frames)
            except (OSError, trio.BrokenResourceError, FrameError, MessageError) as exc:
                log.debug("waiting for settings updates from the bus: %s", exc)
            await trio.sleep(RECONNECT_DELAY_S)

    async def wait_for_version(self, version: int) -> None:
        """Wait until settings of at least this version have been applied."""
        while self._version < version:
            await self._applied.wait()

    async def wait_applied(self, since: int) -> tuple[str, bool]:
        """Wait up to `APPLY_TIMEOUT_S` for the nodes to apply settings newer than version `since`.

        Returns the problems as text, if any, and whether nodes rejected the settings.
        """
        with trio.move_on_after(APPLY_TIMEOUT_S):
            await self.wait_for_version(since + 1)
            missed = [
                plan
                for plan in self._tree.config.nodes
                if self._missed_versions.get(plan.node_id, -1) > since
            ]
            if rejections := [
                f"{plan.name} {text}"
                for plan in missed
                if (text := self._retrier.unapplied.describe_rejections(plan.node_id))
            ]:
                return "; ".join(rejections), True
            lagging = [plan.name for plan in missed if self.pending_names(plan.node_id)]
            if not (lagging or self._settings_rejected):
                return "", False
            problems = self._problems or [f"{', '.join(lagging)}: the change is still pending"]
            return "; ".join(problems), self._settings_rejected
        return "; ".join(
            self._problems
        ) or "its nodes will apply the change as soon as they can", self._settings_rejected

    def pending_names(self, node_id: str) -> frozenset[str]:
        """Return the settings and users (`user NAME`) that a running node has not applied."""
        return self._retrier.unapplied.pending_names(node_id)

    async def record_applied(self, node_id: str, names: Collection[str], version: int) -> None:
        """Record that a node has itself applied its pending settings, with their values at `version`."""
        async with self._change_lock:
            if version == self._version:
                self._retrier.unapplied.discard(node_id, names)
            else:
                # The node may have overwritten newer values.
                self._missed_versions[node_id] = self._version
                self._retrier.record_pending({node_id: names})

    async def _listen(self, frames: FrameStream) -> None:
        # An older bus closes the connection if the first message is unknown, but only replies with an error
        # to a later unknown message. The connection then ends when that bus is replaced.
        await frames.send(encode(BusStatusRequest(with_nodes=False)))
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
            async with self._change_lock:
                try:
                    after = self._tree.config.with_cluster_wide_settings(common)
                    self._problems = await self._apply(after, common.version)
                    break
                except (SupervisorError, OSError) as exc:
                    log.error("cannot apply the cluster-wide settings: %s", exc)
                    self._problems, self._settings_rejected = [str(exc)], True
            await trio.sleep(RETRY_DELAY_S)
        self._version = common.version
        self._applied.set()
        self._applied = trio.Event()

    async def _apply(self, after: ClusterConfig, version: int) -> list[str]:
        """Apply the new settings to the nodes, and return the problems that they report."""
        before = self._tree.config
        self._settings_rejected = False
        if after.common == before.common:
            return []
        names = {
            name
            for name in before.common.keys() | after.common.keys()
            if before.common.get(name) != after.common.get(name)
        }
        for line in describe_changes(before.settings, after.settings):
            log.info("cluster-wide change: %s", line)
        for entry in port_entries(sorted(names)):
            action = "set by a client" if entry.name in after.common else "reset"
            log.info("cluster-wide change: %s of %s was %s", entry.setting, entry.scope, action)
        # Processes that start in the meantime get the new settings. The file is written last, so that the
        # next supervisor redoes the change if this one exits early.
        self._tree.apply_config(after)
        try:
            await trio.to_thread.run_sync(self._drop_node_overrides, after, names)
            change = partial(apply_to_running_nodes, self._directory, before, after, dropped=names)
            outcome = await trio.to_thread.run_sync(change)
            self._retrier.record(outcome)
            self._missed_versions |= dict.fromkeys(outcome.unapplied_settings, version)
            start_files = partial(start_initial_files, self._directory, before, after, dropped=names)
            await trio.to_thread.run_sync(start_files)
            self._on_change(before, after)
            await trio.to_thread.run_sync(self._directory.write_config, after)
        except BaseException:
            self._tree.apply_config(before)
            raise
        with trio.move_on_after(PROXY_TIMEOUT_S):
            await self._tree.proxy.wait_applied()
        for problem in outcome.problems:
            log.warning("%s", problem)
        self._settings_rejected = outcome.settings_rejected
        return list(outcome.problems)

    def _drop_node_overrides(self, after: ClusterConfig, names: Collection[str]) -> None:
        """Remove the per-node overrides that nodes have saved for their next start."""
        from pycluster.node.settings.override_file import update_users

        settings = [name for name in names if not name.startswith(USER_SETTING_PREFIX)]
        drop_node_overrides(
            self._directory, after, lambda plan: dict.fromkeys(names_at_port(settings, plan.plain_port), "")
        )
        rules = {
            user: after.common[USER_SETTING_PREFIX + user].value
            if USER_SETTING_PREFIX + user in after.common
            else ""
            for user in users_in_setting_names(names)
        }
        for plan in after.nodes if rules else ():
            folder = self._directory.node_directory(plan)
            try:
                update_users(folder, rules)
            except ConfigFileError as exc:
                raise InputError(f"{folder / KEPT_NAME}: {exc}") from exc
