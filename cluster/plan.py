"""The plan of a new cluster: its nodes and their replication roles."""

import attrs
from attrs.validators import instance_of, optional

from pycluster.cluster.view import NodeId, is_hex_id, is_host, is_port


class PlanError(ValueError):
    """The plan is invalid: the nodes do not divide into shards, a replica has no primary, or an id is
    duplicated.
    """


@attrs.frozen(kw_only=True)
class PlannedNode:
    """A node as planned by the supervisor.

    Attributes:
        replica_of: The id of its primary; None for a primary.
        bus_host, bus_port: The address at which other hosts reach its bus. `bus_host` defaults to `host`, and
        `bus_port` is 0 if the bus does not listen for other hosts.
        plain_port: The plain port of its shard; 0 if the shard serves slots.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    name: str = attrs.field(validator=instance_of(str))
    host: str = attrs.field(validator=is_host)
    port: int = attrs.field(validator=is_port)
    replica_of: NodeId | None = attrs.field(default=None, validator=optional(is_hex_id))
    bus_host: str = attrs.field(
        default=attrs.Factory(lambda self: self.host, takes_self=True), validator=is_host
    )
    bus_port: int = attrs.field(default=0, validator=is_port)
    plain_port: int = attrs.field(default=0, validator=is_port)


def assign_roles(node_count: int, replica_count: int) -> tuple[int | None, ...]:
    """Return, for every node, the index of its primary, or None if the node is a primary.

    Primaries come first. Replicas are assigned round-robin, so adjacent nodes belong to different shards.

    Args:
        node_count: The total number of nodes, at least 1.
        replica_count: The number of replicas per primary, 0 or more.

    Raises:
        PlanError: the nodes cannot be divided into shards of `1 + replica_count` members.
    """
    if node_count < 1 or replica_count < 0:
        raise PlanError(f"a cluster cannot have {node_count} nodes with {replica_count} replicas each")
    primary_count, remainder = divmod(node_count, 1 + replica_count)
    if remainder or not primary_count:
        nodes = "1 node" if node_count == 1 else f"{node_count} nodes"
        replicas = "1 replica" if replica_count == 1 else f"{replica_count} replicas"
        raise PlanError(
            f"{nodes} cannot be divided into shards of {1 + replica_count} (a primary with {replicas} each)"
        )
    replicated = (index % primary_count for index in range(node_count - primary_count))
    return (*(None for _ in range(primary_count)), *replicated)
