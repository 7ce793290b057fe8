"""Exchanges subscriptions between this node's engine and the bus.

Published messages go directly from engine to engine, over the links in
:mod:`pycluster.node.member.peer_links`.
"""

import math
from collections.abc import Awaitable, Callable
from typing import Protocol

import trio

from pycluster.cluster.messages.local import MessageError
from pycluster.cluster.messages.pubsub import (
    FromBus,
    NodeSubscriptions,
    PeerDisconnected,
    PeerListingBegin,
    PeerListingComplete,
    PeerSubscriptions,
    SubscriptionBarrier,
    SubscriptionBarrierAck,
    SubscriptionKind,
    SubscriptionsBegin,
    SubscriptionsComplete,
)
from pycluster.cluster.pubsub.subscription_table import chunk_names
from pycluster.cluster.view import NodeId
from pycluster.node._engine import Engine

BATCHES_PER_ACK_REQUEST = 16
"""Request an acknowledgement from the bus after this many batches, even if more follow."""
COALESCE_S_MAX = 0.01
"""How long changes wait for the previous barrier's acknowledgement, so that they share the next barrier."""


class Links(Protocol):
    """Manages the links to other nodes. See ``PeerLinks``."""

    @property
    def name(self) -> str:
        """The name of this node's socket."""

    def add_node(self, node_id: NodeId, name: str) -> None:
        """Register a node and the socket through which it is reached."""

    def socket_name_of(self, node_id: NodeId) -> str | None:
        """Return the name of the socket through which a node is reached, or None if the node is unknown."""

    def ensure_link(self, node_id: NodeId) -> None:
        """Ensure that there is a link to a node, because it has subscribers."""

    def forget(self, node_id: NodeId) -> None:
        """Remove a node and its subscriptions."""

    def handle_bus_lost(self) -> None:
        """Handle the loss of the bus, after which no nodes are announced."""

    def handle_closed_links(self) -> None:
        """Process the links that the engine reports as closed."""


class NoPubSubLink:
    """A stand-in for :class:`PubSubLink` on a node whose pub/sub is local, like a standalone server's."""

    async def send(self, send: Callable[[object], Awaitable[None]]) -> None:
        """Wait forever: there is nothing to send."""
        await trio.sleep_forever()

    def handle(self, message: FromBus) -> None:
        """Raise `MessageError`: the bus must not send pub/sub messages to this node."""
        raise MessageError(f"the bus sent {type(message).__name__} to a node behind a plain port")


class PubSubLink:
    """Sends this node's subscriptions to the bus, and passes other nodes' subscriptions to the engine."""

    def __init__(self, engine: Engine, links: Links) -> None:
        self._engine = engine
        self._links = links
        self._pending_check: int | None = None
        """The number of the bus's latest `SubscriptionBarrier`, if it is still unacknowledged."""
        self._wakeup = trio.Event()
        self._has_changes = False
        """Whether the engine has requested an announcement. It delays those of subscriber counts."""
        self._held_until_s: float | None = None
        """Until this time, changes wait for the acknowledgement of this node's latest barrier."""
        # Until its first acknowledgement, the engine would confirm subscriptions without waiting for peers.
        engine.confirm_subscriptions(0)

    def handle_engine_changes(self) -> None:
        """Handle new subscriptions or closed links in the engine, and wake the sender."""
        self._links.handle_closed_links()
        self._has_changes = True
        self._wakeup.set()

    async def send(self, send: Callable[[object], Awaitable[None]]) -> None:
        """Send all subscriptions to a newly connected bus, then stream changes until cancelled."""
        self._engine.announce_subscriptions()
        self._has_changes = True
        try:
            while True:
                self._wakeup = trio.Event()
                if not await self._send_pending(send):
                    with trio.move_on_at(math.inf if self._held_until_s is None else self._held_until_s):
                        await self._wakeup.wait()
        finally:
            # Reset on exit rather than on entry: the next bus may send a check before this method runs again.
            self._pending_check = self._held_until_s = None
            self._engine.bus_lost()
            self._links.handle_bus_lost()

    async def _send_pending(self, send: Callable[[object], Awaitable[None]]) -> bool:
        """Send pending acknowledgements and updates, followed by a check if needed. Return False if there
        were none.
        """
        pending_check, self._pending_check = self._pending_check, None
        if pending_check is not None:
            await send(SubscriptionBarrierAck(number=pending_check))
        if self._held_until_s is not None and trio.current_time() < self._held_until_s:
            return pending_check is not None
        self._held_until_s = None
        if not self._has_changes:
            return pending_check is not None
        check, self._has_changes = 0, False
        for _ in range(BATCHES_PER_ACK_REQUEST):
            batch = self._engine.take_subscriptions()
            if batch is None:
                break
            begins, changes, completes, number = batch
            if begins:
                await send(SubscriptionsBegin(link=self._links.name))
            for topic, added, removed in changes:
                for names in chunk_names(removed):
                    await send(NodeSubscriptions(topic=SubscriptionKind(topic), removed=names))
                for names in chunk_names(added):
                    await send(NodeSubscriptions(topic=SubscriptionKind(topic), added=names))
            if completes:
                await send(SubscriptionsComplete())
            if completes or any(added for _, added, _ in changes):
                check = number
        self._has_changes |= batch is not None
        if check:
            self._held_until_s = trio.current_time() + COALESCE_S_MAX
            await send(SubscriptionBarrier(number=check))
        return pending_check is not None or check > 0 or self._has_changes

    def handle(self, message: FromBus) -> None:
        """Pass a message from the bus to the engine."""
        match message:
            case PeerSubscriptions(node_id=node_id, topic=topic, added=added, removed=removed):
                link = self._links.socket_name_of(node_id)
                if link is None:
                    # The node's full subscription list is still to come, and will include these.
                    return
                self._engine.update_peer_subscriptions(node_id, link, topic.value, added, removed)
                if added:
                    self._links.ensure_link(node_id)
            case PeerListingBegin(node_id=node_id, link=name):
                self._engine.begin_peer_resync(node_id)
                self._links.add_node(node_id, name)
            case PeerListingComplete(node_id=node_id):
                self._engine.finish_peer_resync(node_id)
            case PeerDisconnected(node_id=node_id):
                self._links.forget(node_id)
            case SubscriptionBarrier(number=number):
                # The engine has already applied everything that preceded the check.
                self._pending_check = number
                self._wakeup.set()
            case SubscriptionBarrierAck(number=number):
                self._engine.confirm_subscriptions(number)
                self._held_until_s = None
                self._wakeup.set()
