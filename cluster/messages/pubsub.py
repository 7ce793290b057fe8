"""The subscription messages between nodes and the bus. Published messages travel over separate links."""

import enum

import attrs
from attrs.validators import matches_re

from pycluster.cluster.messages.local import message_class
from pycluster.cluster.view import NodeId, is_counter, is_hex_id

is_link_name = matches_re(r"[A-Za-z0-9][A-Za-z0-9.-]{0,99}")
"""Validates the name of a socket in the cluster directory, and rejects paths that could escape it."""


class SubscriptionKind(enum.Enum):
    """The kind of a subscription."""

    CHANNEL = "channel"
    PATTERN = "pattern"
    SHARD = "shard"
    """A channel whose messages stay within the shard."""


# Node to bus


@message_class
@attrs.frozen(kw_only=True)
class SubscriptionsBegin:
    """Starts a complete listing of the node's subscriptions. Incremental changes follow the listing.

    `link` is the socket in the cluster directory at which other nodes reach this node.
    """

    wire_name = "SubscriptionsBegin"

    link: str = attrs.field(validator=is_link_name)


@message_class
@attrs.frozen(kw_only=True)
class NodeSubscriptions:
    """The channels or patterns that gained their first subscriber or lost their last subscriber on the
    node.
    """

    wire_name = "NodeSubscriptions"

    topic: SubscriptionKind
    added: tuple[bytes, ...] = ()
    removed: tuple[bytes, ...] = ()


@message_class
@attrs.frozen(kw_only=True)
class SubscriptionsComplete:
    """Ends the listing of the node's subscriptions. Incremental changes follow."""

    wire_name = "SubscriptionsComplete"


# Bus to node


@message_class
@attrs.frozen(kw_only=True)
class PeerListingBegin:
    """Forwards another node's `SubscriptionsBegin`. That node's previous listing stays valid until
    `PeerListingComplete`.
    """

    wire_name = "PeerBegins"

    node_id: NodeId = attrs.field(validator=is_hex_id)
    link: str = attrs.field(validator=is_link_name)


@message_class
@attrs.frozen(kw_only=True)
class PeerSubscriptions:
    """Forwards another node's `NodeSubscriptions`."""

    wire_name = "PeerSubscriptions"

    node_id: NodeId = attrs.field(validator=is_hex_id)
    topic: SubscriptionKind
    added: tuple[bytes, ...] = ()
    removed: tuple[bytes, ...] = ()


@message_class
@attrs.frozen(kw_only=True)
class PeerListingComplete:
    """Forwards another node's `SubscriptionsComplete`."""

    wire_name = "PeerComplete"

    node_id: NodeId = attrs.field(validator=is_hex_id)


@message_class
@attrs.frozen(kw_only=True)
class PeerDisconnected:
    """Another node has disconnected from the bus, so its subscriptions are dropped."""

    wire_name = "PeerGone"

    node_id: NodeId = attrs.field(validator=is_hex_id)


# Both directions


@message_class
@attrs.frozen(kw_only=True)
class SubscriptionBarrier:
    """A barrier: requests a `SubscriptionBarrierAck` once all earlier subscription messages have been
    applied.

    Sent by the bus, it covers the receiving node. Sent by a node, it covers all other connected nodes.
    """

    wire_name = "SubscriptionsCheck"

    number: int = attrs.field(validator=is_counter)


@message_class
@attrs.frozen(kw_only=True)
class SubscriptionBarrierAck:
    """Acknowledges the `SubscriptionBarrier` with this number and all earlier ones."""

    wire_name = "SubscriptionsHeard"

    number: int = attrs.field(validator=is_counter)


FromNode = (
    SubscriptionsBegin
    | NodeSubscriptions
    | SubscriptionsComplete
    | SubscriptionBarrier
    | SubscriptionBarrierAck
)
"""The messages that a node sends to the bus."""

FromBus = (
    PeerListingBegin
    | PeerSubscriptions
    | PeerListingComplete
    | PeerDisconnected
    | SubscriptionBarrier
    | SubscriptionBarrierAck
)
"""The messages that the bus sends to a node."""
