"""Translates the addresses that nodes announce to the addresses at which this host's commands reach them.

An announced address is meant for applications. Behind NAT or in a container, this host may have no route to
it.
"""

from pathlib import Path

import attrs

from pycluster.cluster.view import AnnouncedAddress
from pycluster.runtime import clock
from pycluster.runtime.bind import connect_host
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.bus_state import multi_host_state
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.connections.probe import map_concurrently
lazy from pycluster.cluster.map.cluster_map import MemberRecord
lazy from pycluster.cluster.messages.local import BusStatus, BusStatusRequest
lazy from pycluster.cluster.view import NodeRecord
lazy from pycluster.supervisor.monitoring.connections.bus_watchdog import try_query_bus
lazy from pycluster.supervisor.monitoring.sample import locate_node

CACHE_TTL_MS = 10_000
BUS_TIMEOUT_S = 0.5

HostPort = tuple[str, int]


@attrs.define
class DirectAddresses:
    """The `address_remap` of a client for the cluster in `directory`. Calls may block."""

    _directory: ClusterDirectory
    _config: ClusterConfig
    _cache: dict[HostPort, HostPort] = attrs.field(factory=dict, init=False)
    _expires_ms: int = attrs.field(default=0, init=False)

    def __call__(self, address: HostPort) -> HostPort:
        """Return the direct address of the node that announces `address`, or else `address` itself."""
        if clock.monotonic_ms() >= self._expires_ms:
            self._cache, self._expires_ms = self._from_config(), clock.monotonic_ms() + CACHE_TTL_MS
        # The cheaper sources come first, and work while the bus is down.
        for load in (self._from_cluster_map, self._from_bus):
            if address not in self._cache:
                self._cache = load() | self._cache
        return self._cache.setdefault(address, address)

    def _from_config(self) -> dict[HostPort, HostPort]:
        config, settings = self._config, self._config.settings
        host = connect_host(config.host)
        announced = AnnouncedAddress(
            ip=settings.get("cluster-announce-ip", ""),
            hostname=settings.get("cluster-announce-hostname", ""),
        )
        return {
            alias: (host, port)
            for port in (*config.ports, *(plan.port for plan in config.nodes))
            for alias in ((host, port), *_aliases(config.public_host, port, announced))
        }

    def _from_cluster_map(self) -> dict[HostPort, HostPort]:
        if (state := multi_host_state(self._directory)) is None:
            return {}
        remote = (each for each in state.committed_map.members if each.host_id != state.host_id)
        addresses = (
            direct_address(self._config, state.committed_map.addressed_member(each.node_id))
            for each in remote
        )
        return {each: each for each in addresses}

    def _from_bus(self) -> dict[HostPort, HostPort]:
        # The query needs its own thread, because the caller may be running an event loop.
        [nodes] = map_concurrently(_query_nodes, [self._directory.bus_socket])
        # Nodes may have been added since a long-running command has started.
        self._config = self._directory.load_config() or self._config
        found: dict[HostPort, set[HostPort]] = {}
        for node in nodes:
            for alias in _aliases(node.host, node.port, node.announced):
                found.setdefault(alias, set()).add(direct_address(self._config, node))
        return {alias: direct.pop() for alias, direct in found.items() if len(direct) == 1}


def direct_address(config: ClusterConfig, node: NodeRecord | MemberRecord) -> HostPort:
    """Return the address that `locate_node` selects for a node."""
    target = locate_node(config, node, 0).target
    return target.host, target.port


def _aliases(host: str, port: int, announced: AnnouncedAddress) -> list[HostPort]:
    """Return the addresses under which replies can list a node."""
    hosts, ports = (host, announced.ip, announced.hostname), (port, announced.port)
    return [(name, number) for name in hosts if name for number in ports if number]


def _query_nodes(bus_socket: Path) -> list[NodeRecord]:
    """Return the nodes of all hosts, or an empty list if the bus does not respond."""
    status = try_query_bus(bus_socket, BusStatusRequest(with_nodes=True), BusStatus, timeout_s=BUS_TIMEOUT_S)
    return [each.record for each in status.nodes] if status else []
