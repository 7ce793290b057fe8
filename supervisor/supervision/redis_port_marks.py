"""Marks the shards of this host's Redis ports in the cluster map, so that no host lets them inherit eviction.

Ports are configured per host, so another host may serve the same shard at a plain port. Its replica would
otherwise inherit that host's eviction policy, and evict jobs after a failover.
"""

import logging

import trio

from pycluster.cluster.map.cluster_settings import ClusterSettings
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.provisioning.cluster_wide_change import change_cluster_settings
from pycluster.supervisor.settings.port_entries import marked_redis_ports, redis_port_mark
from pycluster.supervisor.supervision.process_tree import ProcessTree

log = logging.getLogger(__name__)

RETRY_DELAY_S = 2.0


class RedisPortMarks:
    """Adds and removes the marks. A host that cannot have peers needs none."""

    def __init__(self, tree: ProcessTree) -> None:
        self._tree = tree
        self._has_failed = trio.Event()

    async def run(self) -> None:
        """Update the marks, and add missing marks again after each failure, until cancelled."""
        await self.update()
        while True:
            await self._has_failed.wait()
            self._has_failed = trio.Event()
            await trio.sleep(RETRY_DELAY_S)
            await self._add()

    async def update(self) -> None:
        """Make the marks match this host's ports. The caller must not hold the lock for settings changes."""
        await self._add()
        config = self._tree.config
        for port in marked_redis_ports(config.common) - {*config.redis_ports}:
            try:
                await trio.to_thread.run_sync(self._remove, port, abandon_on_cancel=True)
            except SupervisorError as exc:
                log.info("port %d still inherits no eviction policy: %s", port, exc)

    async def _add(self) -> None:
        config = self._tree.config
        missing = {*config.redis_ports} - config.closing_ports - marked_redis_ports(config.common)
        if not (config.bus_port and missing):
            return

        def build_change(common: ClusterSettings) -> ChangeSettings:
            return ChangeSettings(
                since=common.version, given=dict.fromkeys(map(redis_port_mark, missing), "yes")
            )

        try:
            await trio.to_thread.run_sync(
                change_cluster_settings, self._tree.directory, build_change, abandon_on_cancel=True
            )
        except SupervisorError as exc:
            log.warning("cannot disable eviction for port %d on the other hosts yet: %s", min(missing), exc)
            self._has_failed.set()

    def _remove(self, port: int) -> None:
        """Remove a mark. A host refuses if it has the Redis port, or if its nodes would start to evict."""
        directory, marks = self._tree.directory, (redis_port_mark(port),)
        if any(host.is_fenced for host in load_cluster_map(directory).hosts):
            raise SupervisorError("an unreachable host may have it as a Redis port")
        change_cluster_settings(
            directory, lambda common: ChangeSettings(since=common.version, taken_back=marks)
        )
