"""Changes the configuration of a running host."""

import logging
from collections.abc import Collection
from functools import partial

import attrs
import trio

from pycluster.supervisor.changes.checks.databases import CLUSTER_DATABASES
from pycluster.supervisor.changes.cluster_wide_change import wait_for_hosts
from pycluster.supervisor.changes.live_settings import ack_replicas_delta
from pycluster.supervisor.changes.plan import PlanOutcome
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.adoption import bus_startup_settings
from pycluster.supervisor.directory.bus_state import own_host_id
from pycluster.supervisor.directory.own_certificate import ensure_certificate
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.runner.membership import Membership, RefusedError
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.restarts import NodeRestarter
from pycluster.supervisor.runner.settings_sync import SettingsSync
from pycluster.supervisor.runner.start_record import StartRecord

log = logging.getLogger(__name__)

TURN_TIMEOUT_S = 45.0
"""How long a host waits for the hosts that precede it in the map to restart their bus and nodes."""


@attrs.frozen
class Reconfiguration:
    """Applies a new config to the host's ports, bus, nodes and proxy."""

    _tree: ProcessTree
    _membership: Membership
    _restarter: NodeRestarter
    _settings_sync: SettingsSync
    _record: StartRecord

    async def switch_to(
        self,
        wanted: ClusterConfig,
        *,
        stale: Collection[str] = (),
        retried: Collection[str] = (),
        turn_since: int | None = None,
    ) -> PlanOutcome:
        """Store a config, and return once all processes use it. The caller must hold the change lock.

        Args:
            wanted: The config. Its new nodes are added, and its leaving nodes are removed with their data.
            stale: The settings to apply even if they are unchanged.
            retried: The settings to apply again if a node has rejected them.
            turn_since: A settings version. Restarts wait until the preceding hosts have applied a newer one.
        """
        before, sync = self._tree.config, self._settings_sync
        new_shards = {plan.plain_port for plan in wanted.nodes} - {0, *before.plain_ports}
        after = attrs.evolve(wanted, nodes=before.nodes, nodes_first=before.nodes_first)
        after = after.with_ports(each for each in wanted.ports.values() if each.plain_port not in new_shards)
        await trio.to_thread.run_sync(ensure_certificate, self._tree.directory, after)
        entries = await sync.prepare_entries(before, after)
        await self._record.record_change(before, after)
        await self._commit_config(after)
        rejected = {name for each in self._tree.nodes for name in sync.progress_of(each).errors}
        change = partial(sync.apply_to_nodes, dropped={*stale, *entries, *rejected.intersection(retried)})
        if turn_since is not None and ack_replicas_delta(before, after) >= 0:
            # A preceding host restarts a primary only once its replica here reports the new version.
            await change(before, _with_databases_of(before, wanted))
        result = await change(before, after) if ack_replicas_delta(before, after) > 0 else None
        failures = []
        if bus_startup_settings(before) != bus_startup_settings(after):
            await self.wait_for_turn(turn_since)
            failures += await self._tree.restart_bus_with_timeout()
        await self._change_nodes(wanted, new_shards, turn_since)
        failures += await self._tree.proxy.wait_applied_with_timeout()
        # Use the current config, whose memory shares include the new nodes.
        result = result or await change(before, self._tree.config)
        if result.to_restart:
            await self.wait_for_turn(turn_since)
            failures += await self._restarter.restart_each(result.to_restart)
        return PlanOutcome(
            problems=[*result.problems, *failures],
            restarted=0 if failures else len(result.to_restart),
            has_failed=result.settings_rejected or bool(failures),
        )

    async def _change_nodes(
        self, wanted: ClusterConfig, new_shards: Collection[int], turn_since: int | None
    ) -> None:
        """Add the nodes of new ports, and remove those of closed ports."""
        current = self._tree.config
        leaving = [plan for plan in wanted.nodes if plan.is_leaving and plan not in current.nodes]
        if added := [plan for plan in wanted.nodes if plan.plain_port in new_shards]:
            restarts_bus = bus_startup_settings(current) != bus_startup_settings(wanted)
            turn = partial(self.wait_for_turn, turn_since if restarts_bus else None)
            try:
                # Counting the new and the leaving nodes would evict more keys than the final shares require.
                await self._membership.add(
                    added, ports_of=wanted, defers_shares=bool(leaving), on_joined=turn
                )
            except RefusedError as exc:
                cluster_map = await self._tree.load_map()
                if not {*new_shards} <= {shard.plain_port for shard in cluster_map.shards}:
                    raise
                log.info("another host has opened the same port, and this host will serve it too: %s", exc)
        if leaving:
            if any(current.node_listener_ports(plan.plain_port) for plan in leaving):
                await self.wait_for_turn(turn_since)
            await self._membership.remove(leaving, drops_data=True)

    async def wait_for_turn(self, since: int | None) -> None:
        """Hosts restart their processes one at a time, so that the quorum and the replicas stay available."""
        if since is not None:
            host_id = await trio.to_thread.run_sync(own_host_id, self._tree.directory)
            await wait_for_hosts(self._tree.directory, since, timeout_s=TURN_TIMEOUT_S, before_host=host_id)

    async def _commit_config(self, config: ClusterConfig) -> None:
        """Listen on the ports of `config`, store it, and use it from now on. Raises `SupervisorError`."""
        try:
            self._tree.open_ports(config)
            await self._tree.store_config(config)
        except SupervisorError:
            self._tree.open_ports(self._tree.config)
            raise
        self._tree.apply_config(config)


def _with_databases_of(current: ClusterConfig, wanted: ClusterConfig) -> ClusterConfig:
    """Return `wanted` with the current number of databases, which a node cannot change without a restart."""
    settings = {name: value for name, value in wanted.given.items() if name != CLUSTER_DATABASES}
    if CLUSTER_DATABASES in current.given:
        settings[CLUSTER_DATABASES] = current.given[CLUSTER_DATABASES]
    return attrs.evolve(wanted, settings=settings)
