"""Commits `value-compression yes` to the cluster map if only this host or one of its nodes has the setting.

A replica needs the setting to hold its primary's data. A host's option applies only while the map has no
value, so an outdated start script cannot undo a change.
"""

import logging
from math import inf

import trio

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.node.settings.layers import Source
from pycluster.runtime.redis_conf import ConfigFileError
from pycluster.supervisor.changes.cluster_wide_change import change_cluster_settings
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.port_entries import PortEntry, entries_for_settings
from pycluster.supervisor.directory.node_settings import effective_settings, settings_at_startup
from pycluster.supervisor.errors import NOTHING_CHANGED, SupervisorError
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.settings_sync import SettingsSync

log = logging.getLogger(__name__)

RETRY_DELAY_S = 1.0
POLL_INTERVAL_S = 0.05
COMMIT_TIMEOUT_S = 15.0
"""How long the restart of a node waits for the commit."""


class CompressionSync:
    """Commits the setting while `run` is active."""

    def __init__(self, tree: ProcessTree, settings: SettingsSync) -> None:
        self._tree = tree
        self._settings = settings
        self._idle = trio.CancelScope()
        self._is_committing = False
        self._error = "the cluster does not respond"

    async def run(self) -> None:
        """Check after each change of the cluster-wide settings and after failures, until cancelled."""
        await self._settings.wait_for_version(0)
        while True:
            version, self._idle, delay_s = self._settings.version, trio.CancelScope(), inf
            try:
                if self._uncommitted():
                    self._is_committing = True
                    await trio.to_thread.run_sync(
                        change_cluster_settings, self._tree.directory, self._change, abandon_on_cancel=True
                    )
            except SupervisorError as exc:
                if (error := str(exc).partition(NOTHING_CHANGED)[0]) != self._error:
                    log.warning("cannot switch %s on for all hosts yet: %s", COMPRESSION_SETTING, error)
                self._error, delay_s = error, RETRY_DELAY_S
            self._is_committing = False
            with self._idle, trio.move_on_after(delay_s):
                await self._settings.wait_for_version(version + 1)

    def recheck(self) -> None:
        """Check again, because this host's options have changed."""
        self._idle.cancel()

    async def wait_committed(self) -> None:
        """Wait until this host's primaries may switch over. Raises `SupervisorError` after a timeout."""
        deadline_s = trio.current_time() + COMMIT_TIMEOUT_S
        while self._is_committing or self._uncommitted():
            if trio.current_time() >= deadline_s:
                raise SupervisorError(
                    f"restart refused, because replicas may still lack {COMPRESSION_SETTING}: {self._error}"
                )
            await trio.sleep(POLL_INTERVAL_S)

    def _change(self, common: ClusterSettings) -> ChangeSettings:
        if common.version != self._settings.version or not (entries := self._uncommitted()):
            raise SupervisorError("this host is applying another change of the settings")
        return ChangeSettings(since=common.version, given=entries)

    def _uncommitted(self) -> dict[str, str]:
        """Return the entries that the cluster map lacks."""
        config, entries = self._tree.config, {}
        is_local = config.resolved.source(COMPRESSION_SETTING) is Source.HOST
        if config.bus_port and is_local and is_compression_on(config.settings):
            # Commit the clients' per-port values again, or the cluster-wide value would replace them.
            at_ports = entries_for_settings(config.common, [COMPRESSION_SETTING])
            entries = {COMPRESSION_SETTING: "yes", **{name: config.common[name].value for name in at_ports}}
        for plan in config.active_nodes:
            try:
                at_startup = settings_at_startup(self._tree.directory, config, plan).values
            except (ConfigFileError, OSError) as exc:
                log.debug("node %s cannot start with its overrides, and will report that: %s", plan.name, exc)
                continue
            if is_compression_on(at_startup) and not is_compression_on(effective_settings(config, plan)):
                entries[PortEntry(plan.plain_port, COMPRESSION_SETTING).name] = "yes"
        return entries
