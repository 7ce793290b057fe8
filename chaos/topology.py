"""The shards, ports and processes of the cluster under test, read from its hosts' directories."""

import enum
from collections.abc import Sequence

import attrs

from pycluster.chaos.boot import record_holder
from pycluster.chaos.local_host import load_persistent_state
from pycluster.cluster.map.cluster_map import ClusterMap, ShardRecord
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_records import memcached_records, proxy_records
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.opening import open_cluster
from pycluster.supervisor.monitoring.connections.probe import Target


class PortKind(enum.StrEnum):
    """The kinds of ports that serve clients."""

    CLUSTER = "cluster"
    PLAIN = "plain"
    MEMCACHED = "memcached"
    PROXY = "proxy"


@attrs.frozen
class Endpoint:
    """A port on one host. ``plain_port`` and ``database`` identify its keyspace; 0 means the sharded
    keyspace.
    """

    kind: PortKind
    target: Target
    plain_port: int = 0
    database: int = 0

    def __str__(self) -> str:
        return f"{self.kind} port {self.target.host}:{self.target.port}"


class Topology:
    """A view of a running cluster, read from the directories of the hosts on this machine."""

    def __init__(self, directories: Sequence[ClusterDirectory]) -> None:
        self._directories = {load_persistent_state(each.path).host_id: each for each in directories}
        self._configs = {host_id: open_cluster(each.path)[1] for host_id, each in self._directories.items()}

    @property
    def cluster_map(self) -> ClusterMap:
        """The newest cluster map that any of the hosts has on disk."""
        cluster_maps = (load_persistent_state(each.path).committed_map for each in self._directories.values())
        return max(cluster_maps, key=lambda each: each.version)

    def local_shards(self) -> list[ShardRecord]:
        """Return the shards that hold data and whose primary is on this machine."""
        cluster_map = self.cluster_map
        return [
            shard
            for shard in cluster_map.shards
            if (shard.slots or shard.plain_port)
            and cluster_map.members_by_id[shard.primary_id].host_id in self._directories
        ]

    def endpoints(self) -> list[Endpoint]:
        """Return the ports of all sharded nodes, and each local host's plain, memcached and proxy ports."""
        cluster_map = self.cluster_map
        endpoints = []
        for shard in cluster_map.shards:
            if not shard.plain_port:
                endpoints += [
                    self.node_endpoint(each.node_id) for each in cluster_map.members_by_shard[shard.shard_id]
                ]
        for host_id in self._configs:
            endpoints += self._shared_ports(host_id) + self._proxy_ports(host_id)
        return endpoints

    def sharded_proxy_endpoints(self) -> list[Endpoint]:
        """Return the ports on which the local hosts' proxies serve the cluster's slots to Redis clients."""
        endpoints = (each for host_id in self._configs for each in self._proxy_ports(host_id))
        return [each for each in endpoints if each.kind is PortKind.PROXY and not each.plain_port]

    def primary_endpoints(self, shard: ShardRecord) -> list[Endpoint]:
        """Return the ports on which clients reach the primary of a local shard without a relay."""
        if not shard.plain_port:
            return [self.node_endpoint(shard.primary_id)]
        ports = self._shared_ports(self.host_id(shard.primary_id))
        return [each for each in ports if each.plain_port == shard.plain_port]

    def node_endpoint(self, node_id: str) -> Endpoint:
        """Return the endpoint of a node's own port."""
        cluster_map = self.cluster_map
        member = cluster_map.members_by_id[node_id]
        if config := self._configs.get(member.host_id):
            target = Target.for_node(config, _address(config), member.port)
        else:
            target = Target.for_node(next(iter(self._configs.values())), member.host, member.port)
        plain_port = cluster_map.shards_by_id[member.shard_id].plain_port
        return Endpoint(PortKind.PLAIN if plain_port else PortKind.CLUSTER, target, plain_port)

    def host_id(self, node_id: str) -> str:
        """Return the id of a node's host."""
        return self.cluster_map.members_by_id[node_id].host_id

    def node_name(self, node_id: str) -> str:
        """Return a node's name for reports."""
        return self.cluster_map.display_names_by_id[node_id]

    def directory(self, node_id: str) -> ClusterDirectory:
        """Return the directory of a local node's host."""
        return self._directories[self.host_id(node_id)]

    def process(self, node_id: str) -> ProcessIdentity | None:
        """Return a local node's process, or None if it is not running."""
        directory, config = open_cluster(self.directory(node_id).path)
        plan = next((each for each in config.nodes if each.node_id == node_id), None)
        return None if plan is None else record_holder(directory.node_record_file(plan))

    def _shared_ports(self, host_id: str) -> list[Endpoint]:
        config = self._configs[host_id]
        endpoints = [
            Endpoint(PortKind.PLAIN, Target.for_node(config, _address(config), port), port)
            for port in config.port_numbers("plain")
        ]
        for each in memcached_records(config.open_ports):
            target = Target.for_node(config, _address(config), each.port)
            endpoints.append(Endpoint(PortKind.MEMCACHED, target, each.plain_port, each.database))
        return endpoints

    def _proxy_ports(self, host_id: str) -> list[Endpoint]:
        """Return the ports of a host's proxy. Their clients are the default user, like an application."""
        config = self._configs[host_id]
        return [
            Endpoint(
                PortKind.MEMCACHED if each.is_memcached else PortKind.PROXY,
                attrs.evolve(Target.for_node(config, _address(config), each.port), secret=""),
                each.plain_port,
                each.database,
            )
            for each in proxy_records(config.open_ports)
        ]


def _address(config: ClusterConfig) -> str:
    """Return a host's `--bind` address, or the address that it detected when it joined with a wildcard."""
    return (config.is_announce_host_detected and config.announce_host) or config.host
