"""Plans the nodes that `add-node` and `recover` add."""

from typing import Any, Self

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.cluster.map.lost_hosts import slot_recipients
from pycluster.runtime import clock
from pycluster.supervisor.changes.checks.eviction_policies import (
    query_policies,
    replica_ports_needing_noeviction,
)
from pycluster.supervisor.changes.checks.ports import bind_errno, check_port_range, describe_ports_in_use
from pycluster.supervisor.changes.options.port_requests import check_node_count, choose_node_ports
from pycluster.supervisor.changes.options.up_options import PORT_DEFAULT
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.directory.member_names import find_member
from pycluster.supervisor.errors import InputError


@attrs.frozen(kw_only=True)
class AddNodesOptions:
    """A request to add nodes.

    Attributes:
        count: The number of new primaries, or of new replicas if `replica_of` is set.
        replicas: Replicas per new primary. None means the count that this host was created with, or
            `ack-replicas` if that is higher.
        port: The first node's port; the other nodes use consecutive ports. None picks free ports above the
            cluster's existing ports.
    """

    count: int = 1
    replicas: int | None = None
    replica_of: str | None = None
    port: int | None = None

    @classmethod
    def from_plain(cls, fields: dict[str, Any]) -> Self:
        """Parse the request from a control message. Raises `InputError`."""
        count = fields.get("count")
        if not isinstance(count, int) or count < 1:
            raise InputError("count must be a positive integer")
        others = {name: fields.get(name) for name in ("replicas", "replica_of", "port")}
        return cls(count=count, **others)

    def plan_nodes(self, config: ClusterConfig, cluster_map: ClusterMap) -> tuple[NodePlan, ...]:
        """Plan the nodes, primaries first.

        Args:
            config: This host's cluster config.
            cluster_map: The cluster map.

        Raises:
            InputError: the request is invalid for this cluster, or the ports are unavailable.
        """
        if self.replica_of is not None:
            if self.replicas is not None:
                raise InputError(
                    "--replicas cannot be combined with --replica-of; it only applies to new primaries"
                )
            shard = cluster_map.shards_by_id[find_member(self.replica_of, config, cluster_map).shard_id]
            plans = tuple(
                NodePlan(
                    node_id=clock.new_node_id(),
                    port=port,
                    replica_of=shard.primary_id,
                    plain_port=shard.plain_port,
                )
                for port in self._choose_ports(config, self.count)
            )
            if shard.plain_port and shard.plain_port not in config.plain_ports:
                primary = cluster_map.addressed_member(shard.primary_id)
                _check_replica_policy(config.with_nodes(plans), shard.plain_port, primary)
            return plans
        required = config.ack_replicas
        replicas = max(config.replicas, required) if self.replicas is None else self.replicas
        # Other hosts can add the replicas later; slots do not move to the new shard until the replicas exist.
        if replicas < required and len(cluster_map.hosts) == 1:
            raise InputError(
                f"writes must be acknowledged by {required} of the replicas, but each new primary would "
                f"have {replicas}; increase --replicas"
            )
        ports = self._choose_ports(config, self.count * (1 + replicas))
        primaries = [NodePlan(node_id=clock.new_node_id(), port=port) for port in ports[: self.count]]
        replica_plans = (
            NodePlan(node_id=clock.new_node_id(), port=port, replica_of=primaries[index % self.count].node_id)
            for index, port in enumerate(ports[self.count :])
        )
        return (*primaries, *replica_plans)

    def _choose_ports(self, config: ClusterConfig, count: int) -> list[int]:
        if self.port is None:
            config = attrs.evolve(config, port=config.port or PORT_DEFAULT)
            return choose_node_ports(config, count, lambda port: bind_errno(config.bind, port) is None)
        check_node_count(config, count)
        taken = {*(plan.port for plan in config.nodes), *config.ports}
        check_port_range(self.port, count)
        ports = list(range(self.port, self.port + count))
        if in_use := [str(port) for port in ports if port in taken or bind_errno(config.bind, port)]:
            raise InputError(f"{describe_ports_in_use(in_use)}; choose other ports with --port")
        return ports


def plan_missing_shards(config: ClusterConfig, cluster_map: ClusterMap) -> list[NodePlan]:
    """Plan a shard for each of this host's ports that has none, and one for slots that no shard can take.

    A new shard gets only the replicas that must acknowledge its writes. It gets none if automatic placement
    can start them on other hosts. Raises `InputError`.
    """
    gaps = KeyspaceGaps.find(config, cluster_map.shards)
    ports = [*gaps.ports, *([0] if gaps.slots and not slot_recipients(cluster_map) else [])]
    hosts = {member.host_id for member in cluster_map.members} - cluster_map.draining_hosts
    is_placed = cluster_map.placement.is_auto and len(hosts) > 1
    plans: list[NodePlan] = []
    for port in ports:
        options = AddNodesOptions(replicas=0 if port and is_placed else config.ack_replicas)
        shard = options.plan_nodes(config.with_nodes(plans), cluster_map)
        plans += (attrs.evolve(plan, plain_port=port) for plan in shard)
    return plans


def _check_replica_policy(config: ClusterConfig, port: int, primary: MemberRecord) -> None:
    """Raise `InputError` if this host's first replica of a port would evict although its primary does not."""
    if replica_ports_needing_noeviction(config, query_policies(config, {port: primary})):
        raise InputError(
            f"port {port} evicts nothing, but a replica on this host would evict after a failover; add the "
            f"replica with the port's own option instead, such as `up --redis-port {port}`"
        )
