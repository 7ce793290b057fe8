"""Distributes each node's subscriptions to all other connected nodes and hosts.

While the bus is down, nodes keep their links and the subscriptions that they know. Each node sends all its
subscriptions to the next bus, and those that are missing from the complete list are then removed.
"""

import logging
from collections.abc import Awaitable, Callable, Iterable, Mapping
from contextlib import suppress
from typing import Any, Protocol

import attrs
import trio

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord
from pycluster.cluster.messages.local import MessageError, encode
from pycluster.cluster.messages.pubsub import (
    FromBus,
    FromNode,
    NodeSubscriptions,
    PeerDisconnected,
    PeerListingBegin,
    PeerListingComplete,
    PeerSubscriptions,
    SubscriptionBarrier,
    SubscriptionBarrierAck,
    SubscriptionsBegin,
    SubscriptionsComplete,
)
from pycluster.cluster.pubsub.barriers import SubscriptionBarriers
from pycluster.cluster.pubsub.subscription_table import PeerKind, SubscriptionTable, TooManyNamesError
from pycluster.cluster.view import NodeId
from pycluster.runtime.frames import BURST_BYTES, FrameError

log = logging.getLogger(__name__)

RECONNECT_GRACE_MS = 2_000
"""Live nodes are expected to connect to a newly started bus within this time."""


def publishing_members(cluster_map: ClusterMap) -> list[MemberRecord]:
    """Return the nodes that exchange messages. Those that serve plain ports keep pub/sub local."""
    return [each for each in cluster_map.members if not cluster_map.shards_by_id[each.shard_id].plain_port]


@attrs.define(eq=False)
class _Connection:
    """The connection of one node or host."""

    wakeup: trio.Event = attrs.field(factory=trio.Event)
    """Set when there is data to send."""
    scope: trio.CancelScope = attrs.field(factory=trio.CancelScope)


class FrameSender(Protocol):
    """A connection to a node or host that receives subscription updates."""

    async def send(self, message: Mapping[str, Any]) -> None:
        """See ``FrameStream.send``."""

    async def send_encoded(self, data: bytes) -> None:
        """See ``FrameStream.send_encoded``. A host's connection takes exactly one frame."""


class PubSubHub:
    """Connects nodes and hosts to a shared :class:`SubscriptionTable` and tracks which subscriptions each
    node or host has acknowledged.

    Args:
        members: This host's nodes. A subscription is fully propagated once all live nodes have acknowledged
            it.
    """

    def __init__(self, members: Iterable[NodeId]) -> None:
        self._interest = SubscriptionTable()
        self._checks = SubscriptionBarriers(members)
        self._connections: dict[NodeId | HostId, _Connection] = {}
        self._remote_nodes: dict[HostId, set[NodeId]] = {}
        """The known nodes of each remote host."""
        self._live_hosts: frozenset[HostId] = frozenset()
        self._stopped_hosts: set[HostId] = set()
        """The hosts that have reported the exit of their last node."""
        self._has_garbage = trio.Event()
        self.gap_count = 0
        """How often a lost link to another host was restored."""

    def handle(self, node_id: NodeId, message: FromNode) -> None:
        """Handle a message from a node. Raises `MessageError` if the message is not allowed yet."""
        if node_id not in self._connections:
            raise MessageError(f"{type(message).__name__} is not allowed before the welcome message")
        match message:
            case SubscriptionsBegin():
                self._interest.handle_listing_begin(node_id, message)
                self._has_garbage.set()
                self._wake(self._connections)
            case NodeSubscriptions():
                try:
                    self._interest.handle_subscriptions(node_id, message)
                except TooManyNamesError as exc:
                    log.warning("%s", exc)
                self._wake(self._connections)
            case SubscriptionsComplete():
                self._interest.handle_listing_complete(node_id)
                self._wake(self._connections)
            case SubscriptionBarrier(number=number):
                self._wake(self._checks.handle_barrier(node_id, number))
            case SubscriptionBarrierAck(number=number):
                self._wake(self._checks.handle_ack(node_id, number))

    def handle_host_message(self, host_id: HostId, message: FromBus, shard: str, link: str) -> None:
        """Handle another host's message about its nodes. Raises `MessageError` if it is out of order.

        Args:
            host_id: The sending host.
            message: The same message type that a bus sends to its own nodes.
            shard: The shard of the node that the message is about.
            link: The name of the socket, in the cluster directory, through which that node is reached.
        """
        nodes = self._remote_nodes.setdefault(host_id, set())
        match message:
            case SubscriptionBarrier(number=number):
                self._wake(self._checks.handle_barrier(host_id, number))
            case SubscriptionBarrierAck(number=number):
                self._wake(self._checks.handle_ack(host_id, number))
            case PeerListingBegin(node_id=node_id):
                if node_id not in nodes:
                    nodes.add(node_id)
                    self._stopped_hosts.discard(host_id)
                    self._update_expected_hosts()
                    self._interest.handle_connected(node_id, shard, PeerKind.REMOTE_NODE)
                self._interest.handle_listing_begin(node_id, SubscriptionsBegin(link=link))
            case message if message.node_id not in nodes:
                raise MessageError(
                    f"{type(message).__name__} arrived before the node's first subscription message"
                )
            case PeerSubscriptions(node_id=node_id, topic=topic, added=added, removed=removed):
                with suppress(TooManyNamesError):
                    subscriptions = NodeSubscriptions(topic=topic, added=added, removed=removed)
                    self._interest.handle_subscriptions(node_id, subscriptions)
            case PeerListingComplete(node_id=node_id):
                self._interest.handle_listing_complete(node_id)
            case PeerDisconnected(node_id=node_id):
                nodes.remove(node_id)
                self._interest.handle_disconnected(node_id)
                if not nodes:
                    self._stopped_hosts.add(host_id)
                    self._update_expected_hosts()
        self._has_garbage.set()
        self._wake(self._connections)

    def handle_host_lost(self, host_id: HostId) -> None:
        """Drop the subscriptions of a host's nodes after the connection to that host is lost."""
        self._checks.drop_barriers(host_id)
        for node_id in self._remote_nodes.pop(host_id, ()):
            self._interest.handle_disconnected(node_id)
        self._has_garbage.set()
        self._wake(self._connections)

    def set_live_hosts(self, hosts: frozenset[HostId]) -> None:
        """Set the other hosts whose nodes may publish. Subscriptions wait for those that are running."""
        self._live_hosts = hosts
        self._stopped_hosts &= hosts
        self._update_expected_hosts()

    def follow_shards(self, cluster_map: ClusterMap) -> None:
        """Update the shards of the nodes, which can move without reconnecting."""
        moved = [self._interest.set_shard(member.node_id, member.shard_id) for member in cluster_map.members]
        if any(moved):
            self._wake(self._connections)

    def socket_name_of(self, node_id: NodeId) -> str | None:
        """Return the name of a local node's pub/sub socket, or None if it has not announced one."""
        return self._interest.link_socket_of(node_id)

    async def serve(
        self,
        frames: FrameSender,
        node_id: NodeId | HostId,
        shard: str,
        welcomed: trio.Event,
        kind: PeerKind = PeerKind.LOCAL_NODE,
        wait_turn: Callable[[], Awaitable[None]] | None = None,
    ) -> None:
        """Send a node the other nodes' subscriptions, until cancelled. A remote host gets only the
        subscriptions of local nodes. `wait_turn` can delay each batch of updates.

        Raises:
            trio.BrokenResourceError: the connection is lost.
            FrameError: the receiver has fallen too far behind and must reconnect.
        """
        if node_id in self._connections:
            self._handle_disconnect(node_id)
        connection = _Connection()
        self._connections[node_id] = connection
        self._interest.handle_connected(node_id, shard, kind)
        self._checks.handle_connected(node_id, is_host=kind is PeerKind.HOST)
        try:
            with connection.scope:
                await welcomed.wait()
                while True:
                    if wait_turn is not None:
                        await wait_turn()
                    connection.wakeup = trio.Event()
                    if not await self._send_pending(frames, node_id, kind):
                        await connection.wakeup.wait()
            raise FrameError(f"{node_id} is too slow to read subscription updates")
        finally:
            # A newer connection from the same node may have replaced this one.
            if self._connections.get(node_id) is connection:
                del self._connections[node_id]
                self._handle_disconnect(node_id)

    async def run(self) -> None:
        """Run the background tasks until cancelled."""
        async with trio.open_nursery() as tasks:
            tasks.start_soon(self._collect_garbage)
            await trio.sleep(RECONNECT_GRACE_MS / 1_000)
            self._wake(self._checks.stop_waiting_for_peers())

    async def _collect_garbage(self) -> None:
        """Incrementally free the subscriptions of disconnected nodes."""
        while True:
            await self._has_garbage.wait()
            self._has_garbage = trio.Event()
            while self._interest.free_incrementally():
                await trio.lowlevel.checkpoint()

    async def _send_pending(self, frames: FrameSender, node_id: NodeId, kind: PeerKind) -> bool:
        """Send a node its pending updates. Return False if there were none."""
        if (ack := self._checks.take_ack(node_id)) is not None:
            await frames.send(encode(SubscriptionBarrierAck(number=ack)))
        # Take the check and the changes together. Changes that arrive during the sends are covered by a later
        # check.
        # A connection to a host authenticates each frame separately, so frames cannot be joined there.
        next_frames = (
            self._interest.next_listing_frame if kind is PeerKind.HOST else self._next_listing_frames
        )
        listed = next_frames(node_id)
        check = None if listed else self._checks.take_barrier(node_id)
        changes = self._interest.take_changes(node_id)
        if listed:
            await frames.send_encoded(listed)
        for change in changes:
            await frames.send_encoded(change)
        if check is not None:
            await frames.send(encode(SubscriptionBarrier(number=check)))
        return bool(ack is not None or listed or changes or check is not None)

    def _next_listing_frames(self, node_id: NodeId) -> bytes:
        """Return the next frames of a node's listings. Small frames are joined to save wakeups."""
        frames = b""
        while len(frames) < BURST_BYTES and (frame := self._interest.next_listing_frame(node_id)) is not None:
            frames += frame
        return frames

    def _handle_disconnect(self, node_id: NodeId) -> None:
        self._interest.handle_disconnected(node_id)
        self._checks.handle_disconnected(node_id)
        self._has_garbage.set()
        self._wake(self._connections)

    def _update_expected_hosts(self) -> None:
        self._wake(self._checks.set_expected_hosts(self._live_hosts - self._stopped_hosts))

    def _wake(self, node_ids: Iterable[NodeId]) -> None:
        for node_id in node_ids:
            if (connection := self._connections.get(node_id)) is not None:
                connection.wakeup.set()
                if self._interest.is_backlogged(node_id):
                    connection.scope.cancel()
