"""Automatic placement as stored in the cluster map: the declared replica count and the plan in progress."""

from functools import cached_property

import attrs
import cbor2

from pycluster.cluster.view import NodeId, ShardId, is_counter, is_port
from pycluster.cluster.wire import to_plain


@attrs.frozen(kw_only=True)
class ShardGoal:
    """The nodes that a shard with slots will consist of. `shard_id` is empty for a new shard."""

    shard_id: ShardId = ""
    nodes: tuple[NodeId, ...]


@attrs.frozen(kw_only=True)
class PortReplica:
    """A host that must start a replica of a plain port's shard. Such nodes have the port's own settings, so
    no existing node can take that role.
    """

    host_id: str
    plain_port: int = attrs.field(validator=is_port)


@attrs.frozen(kw_only=True)
class Goals:
    """The layout that a plan leads to. A shard with slots that is not in `shards` is dissolved."""

    shards: tuple[ShardGoal, ...] = ()
    port_replicas: tuple[PortReplica, ...] = ()


@attrs.frozen(kw_only=True)
class Placement:
    """The placement mode and its state.

    Attributes:
        is_auto: The coordinator assigns the nodes and slots to shards.
        replicas: The number of replicas per shard.
        draining: The hosts that are removed once their data is on other hosts.
        lost: The draining hosts that an operator has declared permanently lost.
        planned_for: The fingerprint of the hosts and nodes for which the last plan was made.
        goals: The goals of that plan; None once it is complete.
    """

    is_auto: bool = False
    replicas: int = attrs.field(default=0, validator=is_counter)
    draining: tuple[str, ...] = ()
    lost: tuple[str, ...] = ()
    planned_for: bytes = b""
    goals: Goals | None = None

    @cached_property
    def encoded(self) -> bytes:
        """The contribution to the map's digest. It is empty for manual placement, so that the digest matches
        that of earlier releases.
        """
        return cbor2.dumps(to_plain(self)) if self.is_auto else b""


MANUAL_PLACEMENT = Placement()
