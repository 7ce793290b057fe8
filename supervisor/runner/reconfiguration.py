"""Changes the configuration of a running host."""

from functools import partial
from typing import Any

import attrs
import trio

from pycluster.supervisor.changes.configure_ports import decode_ports
from pycluster.supervisor.changes.live_settings import ApplyResult, ack_replicas_delta
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.adoption import bus_startup_settings
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.directory.own_certificate import ensure_certificate
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.runner.declared_users import DeclaredUsers
from pycluster.supervisor.runner.membership import Membership
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.restarts import NodeRestarter
from pycluster.supervisor.runner.settings_sync import SettingsSync


@attrs.frozen
class Reconfiguration:
    """Applies a new config to the host's ports, bus, nodes and proxy."""

    _tree: ProcessTree
    _membership: Membership
    _restarter: NodeRestarter
    _settings_sync: SettingsSync
    _users: DeclaredUsers
    _change_lock: trio.Lock

    async def configure(self, request: dict[str, Any]) -> dict[str, Any]:
        """Apply new settings, and reply once all nodes have applied them."""
        async with self._change_lock:
            before = self._tree.config
            given, after = _parse_request(request, before)
            after = after.with_tls_directory(self._tree.directory.path)
            await trio.to_thread.run_sync(ensure_certificate, self._tree.directory, after)
            cluster_map = await trio.to_thread.run_sync(load_cluster_map, self._tree.directory)
            primaries = {
                shard.plain_port: shard.primary_id for shard in cluster_map.shards if shard.plain_port
            }
            is_placed = cluster_map.placement.is_auto and len(cluster_map.hosts) > 1
            wanted = given.with_ports(after, primaries, is_placed=is_placed)
            shards = (0, *after.plain_ports)
            after = after.with_ports(each for each in wanted.ports.values() if each.plain_port in shards)
            self._users.record_change(before, after)
            self._commit_config(after)
            self._users.dismiss_refusals(given.settings)
            # A repeated `up` must not succeed without applying what a node has rejected.
            rejected = {
                name for each in self._tree.nodes for name in self._settings_sync.progress_of(each).errors
            }
            dropped = [*request.get("dropped", ()), *rejected.intersection(given.settings)]
            change = partial(self._settings_sync.apply_to_nodes, dropped=dropped)
            outcome: ApplyResult | None = None
            if ack_replicas_delta(before, after) > 0:
                outcome = await change(before, after)
            failures = (
                await self._tree.restart_bus_with_timeout()
                if bus_startup_settings(before) != bus_startup_settings(after)
                else []
            )
            existing = {plan.node_id for plan in after.nodes}
            leaving = [plan for plan in wanted.nodes if plan.is_leaving]
            if added := [plan for plan in wanted.nodes if plan.node_id not in existing]:
                # Counting both the new and the leaving nodes would evict more keys than the final shares
                # require.
                await self._membership.add(added, ports_of=wanted, defers_shares=bool(leaving))
            if leaving:
                await self._membership.remove(leaving, drops_data=bool(given.closed_shard_ports))
            failures += await self._tree.proxy.wait_applied_with_timeout()
            if outcome is None:
                # Use the current config, whose memory shares include the new nodes.
                outcome = await change(before, self._tree.config)
            failures += await self._restarter.restart_each(outcome.to_restart)
            problems = [*outcome.problems, *failures]
        restarted = 0 if failures else len(outcome.to_restart)
        has_failed = outcome.settings_rejected or bool(failures)
        return {"t": "Done", "problems": problems, "has_failed": has_failed, "restarted": restarted}

    async def switch_ports(self, after: ClusterConfig) -> list[str]:
        """Use a config that differs in its ports, and return the problems. The caller must hold the lock."""
        before = self._tree.config
        self._commit_config(after)
        problems = []
        if bus_startup_settings(before) != bus_startup_settings(after):
            problems += await self._tree.restart_bus_with_timeout()
        problems += await self._tree.proxy.wait_applied_with_timeout()
        outcome = await self._settings_sync.apply_to_nodes(before, after)
        return [*problems, *outcome.problems, *await self._restarter.restart_each(outcome.to_restart)]

    def _commit_config(self, config: ClusterConfig) -> None:
        """Listen on the ports of `config`, store it, and use it from now on. Raises `SupervisorError`."""
        try:
            self._tree.open_ports(config)
            self._tree.directory.write_config(config)
        except SupervisorError:
            self._tree.open_ports(self._tree.config)
            raise
        self._tree.apply_config(config)


def _parse_request(request: dict[str, Any], before: ClusterConfig) -> tuple[UpOptions, ClusterConfig]:
    """Return the options of a `Configure` request, and `before` with those that add or remove no nodes."""
    given = UpOptions(
        settings=request["settings"],
        cache=request.get("cache"),
        port_settings=request.get("port_settings", {}),
        ports=decode_ports(request, before),
        makes_certificates=request.get("makes_certificates", False),
        tls_names=request.get("tls_names"),
    )
    after = attrs.evolve(
        given.with_settings(before),
        log_format=request["log_format"],
        bus_port=request.get("bus_port", before.bus_port),
        bus_secret=request.get("bus_secret", before.bus_secret),
        metrics_port=request.get("metrics_port", before.metrics_port),
        console_port=request.get("console_port", before.console_port),
        console_bind=request.get("console_bind", before.console_bind),
        proxy_workers=request.get("proxy_workers", before.proxy_workers),
    )
    if (host := request.get("announce_host")) is not None:
        # The command line of an earlier release omits the flag.
        is_unchanged = before.is_announce_host_detected and host == before.announce_host
        is_detected = request.get("is_announce_host_detected", is_unchanged)
        after = after.with_announce_host(host, is_detected=is_detected)
    return given, after
