"""The messages within one host, and the registry that encodes and decodes all message classes.

These messages are exchanged between the host's bus, its nodes, its supervisor and the command line. Messages
between the buses of different hosts are in :mod:`pycluster.cluster.messages.peers`, and those about
subscriptions are in :mod:`pycluster.cluster.messages.pubsub`.
"""

from typing import Any

import attrs
from attrs.validators import instance_of, optional

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.backfills import NodeBackfill
from pycluster.cluster.messages.delays import DelayedNode
from pycluster.cluster.messages.readiness import UnreadyReplica
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import (
    NOTHING_ANNOUNCED,
    AnnouncedAddress,
    ClusterView,
    Health,
    NodeId,
    NodeRecord,
    is_counter,
    is_hex_id,
    is_host,
    is_port,
)
from pycluster.cluster.wire import LATER, from_plain, to_plain, wire_names
from pycluster.cluster.wire import MessageError as MessageError

PROTOCOL_VERSION = 1

_classes: dict[str, type] = {}
_wire_names: dict[type, str] = {}


class UnknownMessageError(MessageError):
    """A message has a type that this release does not know. `fields` holds its contents."""

    def __init__(self, name: object, fields: dict[str, Any]) -> None:
        super().__init__(f"unknown message {name!r:.60}")
        self.fields = fields


def message_class[C: type](kind: C) -> C:
    """Class decorator that registers an attrs class as a message type.

    The class must define `wire_name`, its type on the wire. That name never changes, so the class can be
    renamed without affecting other releases.
    """
    name = vars(kind)["wire_name"]
    _classes[name], _wire_names[kind] = kind, name
    return kind


def is_message_class(kind: type) -> bool:
    """Whether `kind` is a registered message type."""
    return kind in _wire_names


def encode(message: object) -> dict[str, Any]:
    """Encode a message as the map that a frame carries: `{"v": 1, "t": wire_name, ...fields}`."""
    name = _wire_names.get(type(message))
    if name is None:
        raise TypeError(f"{type(message).__name__} is not a registered message type")
    return {"v": PROTOCOL_VERSION, "t": name, **to_plain(message)}


def decode(frame: dict[str, Any]) -> object:
    """Decode the message in a frame's map.

    Raises:
        UnknownMessageError: the message type is unknown; it may come from a later release.
        MessageError: the protocol version is unsupported, or the fields do not match the type.
    """
    fields = dict(frame)
    version, name = fields.pop("v", None), fields.pop("t", None)
    if type(version) is not int or version != PROTOCOL_VERSION:
        raise MessageError(f"unsupported protocol version {version!r:.60}")
    kind = _classes.get(name) if type(name) is str else None
    if kind is None:
        raise UnknownMessageError(name, fields)
    message: object = from_plain(kind, fields, _wire_names[kind])
    return message


# Node to bus


@message_class
@wire_names(heartbeat_page_fd="life_page")
@attrs.frozen(kw_only=True)
class NodeHello:
    """A node's first message: it identifies the process and the address at which it serves clients.

    It is sent again when the announced address changes. `heartbeat_page_fd` is the file descriptor of the
    heartbeat page in the node's process.
    """

    wire_name = "NodeHello"

    node_id: NodeId = attrs.field(validator=is_hex_id)
    run_id: str = attrs.field(validator=is_hex_id)
    pid: int = attrs.field(validator=is_counter)
    host: str = attrs.field(validator=is_host)
    port: int = attrs.field(validator=is_port)
    announced: AnnouncedAddress = attrs.field(default=NOTHING_ANNOUNCED, metadata={LATER: True})
    heartbeat_page_fd: int | None = attrs.field(
        default=None, validator=optional(is_counter), metadata={LATER: True}
    )


@attrs.frozen(kw_only=True)
class NodeMemory:
    """A node's memory, as automatic placement needs it.

    Attributes:
        capacity_bytes: Its own memory limit, less the replication backlog.
        is_shared: It has no limit. `capacity_bytes` is the memory of the machine, which all its nodes share.
        data_bytes: The memory of its keys, including the hash tables.
        slots_count: The number of slots that it owned, as a primary, when it measured `data_bytes`.
        is_saving: It is writing a snapshot.
        evicts_any_key: It has an `allkeys-*` policy.
    """

    capacity_bytes: int = attrs.field(validator=is_counter)
    is_shared: bool = False
    data_bytes: int = attrs.field(default=0, validator=is_counter)
    slots_count: int = attrs.field(default=0, validator=is_counter)
    is_saving: bool = False
    evicts_any_key: bool = attrs.field(default=False, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class NodeStats:
    """A node's stats, sent every few seconds and when its slots or settings change.

    `maxmemory_bytes` is its own setting, regardless of the other nodes of its shard.
    """

    wire_name = "NodeStatus"

    keys_count: int = attrs.field(validator=is_counter)
    memory_used_bytes: int = attrs.field(validator=is_counter)
    clients_count: int = attrs.field(validator=is_counter)
    memory: NodeMemory | None = attrs.field(default=None, metadata={LATER: True})
    maxmemory_bytes: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})


# Bus to node


@message_class
@attrs.frozen(kw_only=True)
class ViewPart:
    """A chunk of the nodes of a large view. The final chunk is sent in `NodeWelcome`."""

    wire_name = "ViewPart"

    nodes: tuple[NodeRecord, ...]


@message_class
@attrs.frozen(kw_only=True)
class NodeWelcome:
    """The reply to an accepted `NodeHello`, with the current view."""

    wire_name = "NodeWelcome"

    view: ClusterView


@message_class
@attrs.frozen(kw_only=True)
class HelloRefused:
    """The reply to a rejected `NodeHello`. The bus then closes the connection."""

    wire_name = "HelloRefused"

    reason: str = attrs.field(validator=instance_of(str))


@message_class
@wire_names(removed="gone")
@attrs.frozen(kw_only=True)
class TopologyUpdate:
    """The changes to the view since the version that was last sent to this node.

    The records in `nodes` are added or replace the records with the same ids, and `removed` lists the removed
    nodes. Updates for a node that reads slowly are coalesced into one message.
    """

    wire_name = "TopologyUpdate"

    since_version: int = attrs.field(validator=is_counter)
    version: int = attrs.field(validator=is_counter)
    current_epoch: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeRecord, ...]
    removed: tuple[NodeId, ...] = attrs.field(default=(), metadata={LATER: True})


# Supervisor and command line to bus


@message_class
@attrs.frozen(kw_only=True)
class NodeStarted:
    """The supervisor has started or adopted this incarnation of a node, which may not have sent its hello
    yet.
    """

    wire_name = "NodeStarted"

    node_id: NodeId = attrs.field(validator=is_hex_id)
    run_id: str = attrs.field(validator=is_hex_id)
    pid: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class NodeExited:
    """The supervisor has seen this incarnation of a node exit."""

    wire_name = "NodeExited"

    node_id: NodeId = attrs.field(validator=is_hex_id)
    run_id: str = attrs.field(validator=is_hex_id)
    exit_status: int | None = attrs.field(default=None, validator=optional(instance_of(int)))
    """The status from `waitpid`: the negated signal number if a signal killed the process; None if
    unknown.
    """


@message_class
@attrs.frozen(kw_only=True)
class BusStatusRequest:
    """Requests a `BusStatus`. The reply is very cheap if `with_nodes` is false.

    With `known_map_version`, the reply includes the cluster map if the bus has a later version.
    """

    wire_name = "BusStatusRequest"

    with_nodes: bool = attrs.field(default=True, metadata={LATER: True})
    known_map_version: int | None = attrs.field(default=None, metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class WatchView:
    """Subscribes the proxy to the view, which the bus then sends in the same messages as to a node."""

    wire_name = "WatchView"


@attrs.frozen(kw_only=True)
class ShardWait:
    """A shard (its slots or its plain port) that cannot accept writes, and what it is waiting for."""

    slots: tuple[SlotRange, ...]
    waits_for: str
    plain_port: int = attrs.field(default=0, validator=is_port, metadata={LATER: True})


@attrs.frozen(kw_only=True)
class ReplicationStall:
    """A shard that accepts writes although some running replicas do not receive them.

    `problem` names the nodes and the remedy.
    """

    slots: tuple[SlotRange, ...]
    plain_port: int = attrs.field(validator=is_port)
    problem: str

    def __str__(self) -> str:
        data = f"port {self.plain_port}" if self.plain_port else f"slots {' '.join(map(str, self.slots))}"
        return f"{data}: {self.problem}"


@attrs.frozen(kw_only=True)
class NodeReport:
    """A member with the pid and stats of its current process. The pid and stats are None until they have been
    reported.
    """

    record: NodeRecord
    pid: int | None = attrs.field(default=None, validator=optional(is_counter))
    status: NodeStats | None = None


@message_class
@attrs.frozen(kw_only=True)
class BusStatus:
    """The reply to `BusStatusRequest`.

    Attributes:
        waits: Includes the shards without a primary only if this host `is_coordinator`.
        is_coordinator: Always set. The default is None, so that False is not omitted on the wire.
        unlinked: This host's nodes that are not connected to the bus.
        pubsub_gaps: How often this bus has restored a lost pub/sub link to another host.
        delayed: The running nodes of all hosts that have a slow disk or a throttled CPU.
        state_write_ms: `Delays.state_write_ms` of this host, which may have no nodes.
        newer_map: The committed map, if it is later than the request's `known_map_version`.
    """

    wire_name = "BusStatus"

    cluster_id: str = attrs.field(validator=is_hex_id)
    pid: int = attrs.field(validator=is_counter)
    view_version: int = attrs.field(validator=is_counter)
    current_epoch: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeReport, ...] = ()
    waits: tuple[ShardWait, ...] = attrs.field(default=(), metadata={LATER: True})
    stalls: tuple[ReplicationStall, ...] = attrs.field(default=(), metadata={LATER: True})
    backfills: tuple[NodeBackfill, ...] = attrs.field(default=(), metadata={LATER: True})
    unready: tuple[UnreadyReplica, ...] = attrs.field(default=(), metadata={LATER: True})
    is_coordinator: bool | None = attrs.field(default=None, metadata={LATER: True})
    unlinked: tuple[NodeId, ...] = attrs.field(default=(), metadata={LATER: True})
    pubsub_gaps: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    delayed: tuple[DelayedNode, ...] = attrs.field(default=(), metadata={LATER: True})
    state_write_ms: int = attrs.field(default=0, validator=is_counter, metadata={LATER: True})
    newer_map: ClusterMap | None = attrs.field(default=None, metadata={LATER: True})

    @property
    def failed_nodes(self) -> frozenset[NodeId]:
        """The ids of the nodes that have exited or that send no heartbeats."""
        records = (each.record for each in self.nodes)
        return frozenset(each.node_id for each in records if each.health in (Health.PFAIL, Health.FAIL))
