"""Gives a directory from release 0.9.0 or earlier the default persistence, once its nodes have loaded."""

import logging

import attrs
import trio

from pycluster.supervisor.changes.persistence_upgrade import with_aofs_that_fit, with_shard_defaults
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.node_settings import with_recorded_stores
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.aof_space import measure_disk_space, waiting_ports
from pycluster.supervisor.monitoring.collector import probe_nodes
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.reconfiguration import Reconfiguration

log = logging.getLogger(__name__)

CHECK_INTERVAL_S = 3.0


@attrs.define
class PersistenceUpgrader:
    """Changes the host's config when the disk space allows it."""

    _tree: ProcessTree
    _reconfiguration: Reconfiguration
    _error: str = ""

    @property
    def _is_done(self) -> bool:
        return self._tree.config.has_shard_defaults and not waiting_ports(self._tree.config)

    async def run(self) -> None:
        """Repeat `attempt` until every shard has its default."""
        while not self._is_done:
            await trio.sleep(CHECK_INTERVAL_S)
            await self.attempt()

    async def attempt(self) -> None:
        """Give the shards their defaults if that is possible now. A failure is logged."""
        if self._is_done:
            return
        config, error = self._tree.config, ""
        try:
            after = await trio.to_thread.run_sync(self._upgraded, config, abandon_on_cancel=True)
            if after != config:
                await self._apply(config, after)
        except (SupervisorError, OSError) as exc:
            error = str(exc)
        if error not in ("", self._error):
            log.warning("cannot enable the default persistence yet: %s", error)
        self._error = error

    async def _apply(self, before: ClusterConfig, after: ClusterConfig) -> None:
        async with self._tree.change_lock:
            if self._tree.config is before:
                log.info("enabling the default persistence of stores and caches")
                for problem in (await self._reconfiguration.switch_to(after)).problems:
                    log.warning("%s", problem)

    def _upgraded(self, config: ClusterConfig) -> ClusterConfig:
        """Return `config` with all the defaults that can apply now. Blocks."""
        directory, plans = self._tree.directory, config.active_nodes
        answers = zip(plans, probe_nodes(config, plans), strict=True)
        replies = {plan: reply for plan, reply in answers if reply and not reply.is_loading}
        if len(replies) < len(plans):
            return config
        if not config.has_shard_defaults:
            config = with_shard_defaults(config)
        return with_recorded_stores(
            with_aofs_that_fit(config, measure_disk_space(directory, waiting_ports(config), replies))
        )
