"""The messages within one host, and the table that turns every message into the map in a frame and back.

These messages go between the host's bus, its nodes, its supervisor and the command line. Those between the
buses of several hosts are in :mod:`pycluster.cluster.messages.peers`, those about subscriptions in
:mod:`pycluster.cluster.messages.pubsub`.
"""

from typing import Any, TypeVar

import attrs
from attrs.validators import instance_of, optional

from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import (
    NOTHING_ANNOUNCED,
    Announced,
    ClusterView,
    NodeId,
    NodeRecord,
    is_counter,
    is_hex_id,
    is_host,
    is_port,
)
from pycluster.cluster.wire import LATER, from_plain, to_plain
from pycluster.cluster.wire import MessageError as MessageError

PROTOCOL_VERSION = 1
VERSION_WITH_SETTINGS = 3
"""That of messages with a charter that has settings. Releases that would drop these know versions 1 and 2,
so they pass over such a message as a whole."""
VERSIONS_UNDERSTOOD = (PROTOCOL_VERSION, PROTOCOL_VERSION + 1, VERSION_WITH_SETTINGS)
"""Each version works together with the next, as hosts are upgraded one by one."""

_classes: dict[str, type] = {}

C = TypeVar("C", bound=type)


class UnknownMessageError(MessageError):
    """A message of a class that this version does not have; ``fields`` are its contents."""

    def __init__(self, name: object, fields: dict[str, Any]) -> None:
        super().__init__(f"unknown message {name!r:.60}")
        self.fields = fields


def message_class(kind: C) -> C:
    """Register an attrs class as a message, under its own name."""
    _classes[kind.__name__] = kind
    return kind


def is_message_class(kind: type) -> bool:
    """Whether objects of this class can be sent."""
    return _classes.get(kind.__name__) is kind


def encode(message: object) -> dict[str, Any]:
    """Make the map that a frame carries: ``{"v": 1, "t": "ClassName", ...fields}``.

    A class whose messages may need a later version than the usual one has a ``protocol_version``.
    """
    name = type(message).__name__
    if not is_message_class(type(message)):
        raise TypeError(f"{name} is no message")
    version = getattr(message, "protocol_version", PROTOCOL_VERSION)
    return {"v": version, "t": name, **to_plain(message)}


def decode(frame: dict[str, Any]) -> object:
    """Read the message in a frame's map.

    Raises:
        UnknownMessageError: there is no such class here; a later version may have it.
        MessageError: another protocol version, or fields that do not match the class.
    """
    fields = dict(frame)
    version, name = fields.pop("v", None), fields.pop("t", None)
    if type(version) is not int or version not in VERSIONS_UNDERSTOOD:
        raise MessageError(f"protocol version {version!r:.60} is not understood")
    kind = _classes.get(name) if type(name) is str else None
    if kind is None:
        raise UnknownMessageError(name, fields)
    message: object = from_plain(kind, fields, kind.__name__)
    return message


# Node to bus


@message_class
@attrs.frozen(kw_only=True)
class NodeHello:
    """The first message of a node: this process serves clients at this address.

    It is sent again when what the node announces has changed. ``life_page`` is the descriptor, in the node's
    process, of the page with its signs of life.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    run_id: str = attrs.field(validator=is_hex_id)
    pid: int = attrs.field(validator=is_counter)
    host: str = attrs.field(validator=is_host)
    port: int = attrs.field(validator=is_port)
    announced: Announced = attrs.field(default=NOTHING_ANNOUNCED, metadata={LATER: True})
    life_page: int | None = attrs.field(default=None, validator=optional(is_counter), metadata={LATER: True})


@message_class
@attrs.frozen(kw_only=True)
class NodeStatus:
    """A node's figures, every few seconds. They are for people; no decision depends on them."""

    keys_count: int = attrs.field(validator=is_counter)
    memory_used_bytes: int = attrs.field(validator=is_counter)
    clients_count: int = attrs.field(validator=is_counter)


# Bus to node


@message_class
@attrs.frozen(kw_only=True)
class ViewPart:
    """Some nodes of a large view; NodeWelcome follows with the last ones."""

    nodes: tuple[NodeRecord, ...]


@message_class
@attrs.frozen(kw_only=True)
class NodeWelcome:
    """The answer to NodeHello: the node is a member, and this is the current view."""

    view: ClusterView


@message_class
@attrs.frozen(kw_only=True)
class HelloRefused:
    """The answer to a NodeHello that is not accepted; the bus closes the connection."""

    reason: str = attrs.field(validator=instance_of(str))


@message_class
@attrs.frozen(kw_only=True)
class TopologyUpdate:
    """What has changed in the view since the version that the node was sent last.

    ``nodes`` replace those with the same ids, or join; the ``gone`` have left. A node that is slow to read is
    sent all changes in one message.
    """

    since_version: int = attrs.field(validator=is_counter)
    version: int = attrs.field(validator=is_counter)
    current_epoch: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeRecord, ...]
    gone: tuple[NodeId, ...] = attrs.field(default=(), metadata={LATER: True})


# Supervisor and command line to bus


@message_class
@attrs.frozen(kw_only=True)
class NodeStarted:
    """The supervisor has started this run of a node, or found it alive. The run itself has yet to say
    hello."""

    node_id: NodeId = attrs.field(validator=is_hex_id)
    run_id: str = attrs.field(validator=is_hex_id)
    pid: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class NodeExited:
    """The supervisor saw this run of a node end, so it is down for good."""

    node_id: NodeId = attrs.field(validator=is_hex_id)
    run_id: str = attrs.field(validator=is_hex_id)
    exit_status: int | None = attrs.field(default=None, validator=optional(instance_of(int)))
    """As waitpid reports it: negative for the signal that ended the process; None if it is not known."""


@message_class
@attrs.frozen(kw_only=True)
class BusStatusRequest:
    """Asks for BusStatus; without the nodes, the answer costs next to nothing."""

    with_nodes: bool = attrs.field(default=True, metadata={LATER: True})


@attrs.frozen(kw_only=True)
class ShardWait:
    """Slots, or data behind a plain port, that cannot be written to, and the reason."""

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
    """A member, and what its current process has reported; None where it has reported nothing."""

    record: NodeRecord
    pid: int | None = attrs.field(default=None, validator=optional(is_counter))
    status: NodeStatus | None = None


@message_class
@attrs.frozen(kw_only=True)
class BusStatus:
    """The answer to BusStatusRequest."""

    cluster_id: str = attrs.field(validator=is_hex_id)
    pid: int = attrs.field(validator=is_counter)
    view_version: int = attrs.field(validator=is_counter)
    current_epoch: int = attrs.field(validator=is_counter)
    nodes: tuple[NodeReport, ...] = ()
    waits: tuple[ShardWait, ...] = attrs.field(default=(), metadata={LATER: True})
    stalls: tuple[ReplicationStall, ...] = attrs.field(default=(), metadata={LATER: True})
