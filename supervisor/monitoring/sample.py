"""The state of a cluster's nodes at one moment: their replies, combined with the bus's view. No I/O."""

from collections.abc import Iterable, Mapping
from functools import cached_property
from typing import TYPE_CHECKING, Any

import attrs

from pycluster.cluster.view import WILDCARD_HOSTS, NodeId, NodeRecord, Role, ShardId
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.monitoring.connections.probe import Target

if TYPE_CHECKING:
    from pycluster.cluster.map.cluster_map import MemberRecord
    from pycluster.cluster.messages.local import BusStatus


@attrs.frozen(kw_only=True)
class NodeState[R]:
    """A node of any host. After a query, it holds the parsed `reply` or the `problem` that prevented one.

    `name` is the port of a local node and the address of a remote node. `host` is the address that clients
    use.
    """

    plan: NodePlan
    name: str
    host: str
    target: Target
    reply: R | None = None
    problem: str = ""
    duration_s: float = 0.0


def local_nodes(config: ClusterConfig, plans: Iterable[NodePlan]) -> list[NodeState[Any]]:
    """Return the given nodes of this host, ready to be queried."""
    return [
        NodeState(
            plan=plan, name=plan.name, host=config.public_host, target=Target.for_local_node(config, plan)
        )
        for plan in plans
    ]


def locate_node(config: ClusterConfig, node: NodeRecord | MemberRecord, plain_port: int) -> NodeState[Any]:
    """Return a local or remote node, ready to be queried. This decides how every tool reaches a node.

    `node` comes from a view or from `ClusterMap.addressed_member`.
    """
    if local := local_nodes(config, (plan for plan in config.nodes if plan.node_id == node.node_id)):
        return local[0]
    host = node.bus_host if node.host in WILDCARD_HOSTS else node.host
    return NodeState(
        plan=NodePlan(node_id=node.node_id, port=node.port, plain_port=plain_port),
        name=f"{node.host}:{node.port}",
        host=node.host,
        target=Target.for_node(config, host, node.port, is_plain=bool(plain_port)),
    )


def on_same_host(one: NodeRecord, other: NodeRecord) -> bool:
    """Return whether two nodes belong to the same bus."""
    return (one.bus_host, one.bus_port) == (other.bus_host, other.bus_port)


def all_nodes(config: ClusterConfig, bus: BusStatus | None) -> list[NodeState[Any]]:
    """Return the nodes of this host, followed by the nodes of other hosts that `bus` lists."""
    local_ids = {plan.node_id for plan in config.nodes}
    records = [each.record for each in (bus.nodes if bus else ()) if each.record.node_id not in local_ids]
    remote = [locate_node(config, record, record.plain_port) for record in records]
    return local_nodes(config, config.active_nodes) + remote


@attrs.frozen(kw_only=True)
class Sample[R]:
    """The result of one round of queries. `bus` is None if the bus did not respond."""

    config: ClusterConfig
    nodes: tuple[NodeState[R], ...]
    bus: BusStatus | None = None
    time_s: float = 0.0
    """When the round finished, on trio's clock."""
    proxy_stats: Mapping[int, Mapping[str, Any]] = attrs.field(factory=dict)
    """The stats of each port that this host's proxy serves."""
    has_supervisor: bool = True
    """Whether this host's supervisor is running and not suspended."""

    @cached_property
    def replies(self) -> dict[NodeId, R]:
        """The parsed replies of the nodes that responded, by node id."""
        return {node.plan.node_id: node.reply for node in self.nodes if node.reply is not None}

    @cached_property
    def records(self) -> dict[NodeId, NodeRecord]:
        """The nodes that the bus lists, by node id."""
        return {each.record.node_id: each.record for each in self.bus.nodes} if self.bus else {}

    @cached_property
    def primaries(self) -> dict[ShardId, NodeRecord]:
        """The primaries that the bus lists, by shard id."""
        return {each.shard_id: each for each in self.records.values() if each.role is Role.PRIMARY}

    @cached_property
    def names(self) -> dict[NodeId, str]:
        """The names for a table of all nodes, by node id: ports on a single host, otherwise addresses."""
        is_multi_host = len({node.host for node in self.nodes}) > 1
        return {
            node.plan.node_id: f"{node.host}:{node.plan.port}" if is_multi_host else node.plan.name
            for node in self.nodes
        }

    def shard_of(self, plan: NodePlan) -> str:
        """Identify a node's shard. Without the bus, the id of the configured primary stands for the shard."""
        record = self.records.get(plan.node_id)
        return record.shard_id if record else plan.replica_of or plan.node_id
