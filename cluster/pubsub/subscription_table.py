"""The bus's table of which nodes have subscribers for which channels and patterns. No I/O.

Each node announces its subscriptions and receives the subscriptions of the other nodes. It can then send
published messages directly to the interested nodes, over separate links. Shard channels are announced only
within their shard. Each host announces its own nodes to the other hosts.

There may be a million names, so all work is done in small chunks to keep the bus responsive.
"""

import enum
from collections import defaultdict, deque
from collections.abc import Iterable, Iterator
from itertools import chain

import attrs

from pycluster.cluster.messages.local import MessageError, encode
from pycluster.cluster.messages.pubsub import (
    NodeSubscriptions,
    PeerDisconnected,
    PeerListingBegin,
    PeerListingComplete,
    PeerSubscriptions,
    SubscriptionKind,
    SubscriptionsBegin,
)
from pycluster.cluster.view import NodeId
from pycluster.runtime.frames import encode_frame

NAMES_PER_NODE_MAX = 1_000_000
"""The maximum number of channels and patterns that one node can announce."""

BUCKET_COUNT = 1_024
"""The number of buckets that a node's names are hashed into: about a thousand each for a million names."""

CHUNK_NAMES_MAX = 250
CHUNK_BYTES_MAX = 1 << 20
"""The maximum total size of the names in one message, unless the message holds a single name."""

PENDING_BYTES_MAX = 32 << 20
"""The maximum backlog for one node. A node that falls further behind must resynchronize from scratch."""


class TooManyNamesError(Exception):
    """A node has exceeded `NAMES_PER_NODE_MAX`. The excess names are not announced to other nodes."""


def chunk_names(names: Iterable[bytes]) -> Iterator[tuple[bytes, ...]]:
    """Split names into message-sized chunks, preserving their order. Yields nothing if there are no names."""
    chunk: list[bytes] = []
    chunk_bytes = 0
    for name in names:
        if chunk and (chunk_bytes + len(name) > CHUNK_BYTES_MAX or len(chunk) == CHUNK_NAMES_MAX):
            yield tuple(chunk)
            chunk, chunk_bytes = [], 0
        chunk.append(name)
        chunk_bytes += len(name)
    if chunk:
        yield tuple(chunk)


@attrs.define
class NameSet:
    """A set of names that can be iterated and freed incrementally while it is being modified."""

    count: int = 0
    _buckets: defaultdict[int, set[bytes]] = attrs.field(factory=lambda: defaultdict(set), init=False)

    def add(self, names: Iterable[bytes]) -> None:
        """Add names, ignoring duplicates."""
        for name in names:
            bucket = self._buckets[hash(name) % BUCKET_COUNT]
            self.count += name not in bucket
            bucket.add(name)

    def remove(self, names: Iterable[bytes]) -> None:
        """Remove names, ignoring those that are absent."""
        for name in names:
            bucket = self._buckets[hash(name) % BUCKET_COUNT]
            self.count -= name in bucket
            bucket.discard(name)

    def iter_chunks(self) -> Iterator[tuple[bytes, ...]]:
        """Yield all names in chunks, each computed lazily.

        Like `SCAN`, it includes every name that is present throughout. It omits any name that is absent when
        its chunk is produced.
        """
        gathered: list[bytes] = []
        indexes = [index for index, bucket in self._buckets.items() if bucket]
        for index in indexes:
            gathered += self._buckets.get(index, ())
            if len(gathered) >= CHUNK_NAMES_MAX or index == indexes[-1]:
                for chunk in chunk_names(gathered):
                    yield tuple(
                        name for name in chunk if name in self._buckets.get(hash(name) % BUCKET_COUNT, ())
                    )
                gathered = []

    def free_incrementally(self) -> bool:
        """Free one bucket of names. Return False when none remain."""
        if self._buckets:
            self._buckets.popitem()
        return bool(self._buckets)


class PeerKind(enum.Enum):
    """The kind of a peer, which determines whose subscriptions it receives and where its own subscriptions
    are sent.
    """

    LOCAL_NODE = enum.auto()
    """A node of this host. It receives the subscriptions of all other nodes, and its own subscriptions go to
    all peers.
    """
    REMOTE_NODE = enum.auto()
    """A node of another host. Its subscriptions are sent to the local nodes."""
    HOST = enum.auto()
    """Another host. It receives the subscriptions of the local nodes."""


@attrs.define
class _Peer:
    """A connected node or host."""

    shard: str
    kind: PeerKind = PeerKind.LOCAL_NODE
    link: str | None = None
    """The socket at which other nodes reach this node; None until it has been announced."""
    is_complete: bool = False
    names: dict[SubscriptionKind, NameSet] = attrs.field(
        factory=lambda: {topic: NameSet() for topic in SubscriptionKind}
    )
    pending: deque[tuple[NodeId, bytes]] = attrs.field(factory=deque)
    """Queued frames with changes to other nodes' subscriptions."""
    pending_bytes: int = 0
    listings: dict[NodeId, Iterator[bytes]] = attrs.field(factory=dict)
    """For each other node, a lazy iterator over the frames of its complete subscription listing."""

    def take_changes_of(self, node_id: NodeId) -> list[bytes]:
        """Remove and return the queued changes that concern one node."""
        taken = [frame for source, frame in self.pending if source == node_id]
        if taken:
            self.pending = deque(each for each in self.pending if each[0] != node_id)
            self.pending_bytes -= sum(map(len, taken))
        return taken

    def receives_from(self, source: _Peer, topic: SubscriptionKind | None = None) -> bool:
        """Whether this peer receives the subscriptions of `source`: those of kind `topic`, or any if
        None.
        """
        if self.kind is PeerKind.HOST:
            return source.kind is PeerKind.LOCAL_NODE
        return self.kind is PeerKind.LOCAL_NODE and (
            topic is not SubscriptionKind.SHARD or self.shard == source.shard
        )


class SubscriptionTable:
    """The subscriptions of all connected nodes, and the updates queued for each peer."""

    def __init__(self) -> None:
        self._nodes: dict[NodeId, _Peer] = {}
        self._garbage: list[NameSet] = []

    def handle_connected(self, node_id: NodeId, shard: str, kind: PeerKind = PeerKind.LOCAL_NODE) -> None:
        """Register a peer with no subscriptions, and queue the listings of the other nodes for it."""
        self.handle_disconnected(node_id)
        node = _Peer(shard, kind)
        self._nodes[node_id] = node
        for other_id, other in self._nodes.items():
            if other.link is not None and node.receives_from(other):
                node.listings[other_id] = self._listing_frames(other_id, other, node)

    def handle_disconnected(self, node_id: NodeId) -> None:
        """Remove a disconnected peer, and notify the others."""
        node = self._nodes.pop(node_id, None)
        if node is None:
            return
        self._garbage += node.names.values()
        for other in self._nodes.values():
            other.listings.pop(node_id, None)
        self._broadcast(node_id, node, PeerDisconnected(node_id=node_id))

    def handle_listing_begin(self, node_id: NodeId, message: SubscriptionsBegin) -> None:
        """Reset a node's subscriptions, because it is starting a complete listing."""
        node = self._nodes[node_id]
        self._garbage += node.names.values()
        node.names = {topic: NameSet() for topic in SubscriptionKind}
        node.link, node.is_complete = message.link, False
        for other_id, other in self._nodes.items():
            if other_id != node_id and other.receives_from(node):
                # A queued disconnect of the previous incarnation must precede the new listing.
                earlier = other.take_changes_of(node_id)
                other.listings[node_id] = chain(earlier, self._listing_frames(node_id, node, other))

    def handle_subscriptions(self, node_id: NodeId, message: NodeSubscriptions) -> None:
        """Apply a node's added and removed subscriptions, and forward them to the other peers.

        Raises:
            TooManyNamesError: some names exceeded the limit and were dropped.
            MessageError: the node has not announced its link socket yet.
        """
        node = self._nodes[node_id]
        if node.link is None:
            raise MessageError("received subscriptions before SubscriptionsBegin")
        names = node.names[message.topic]
        names.remove(message.removed)
        capacity = max(NAMES_PER_NODE_MAX - sum(names.count for names in node.names.values()), 0)
        added = message.added[:capacity]
        names.add(added)
        peer = PeerSubscriptions(node_id=node_id, topic=message.topic, added=added, removed=message.removed)
        self._broadcast(node_id, node, peer, topic=message.topic)
        if dropped := len(message.added) - len(added):
            raise TooManyNamesError(
                f"node {node_id} exceeds the subscription limit by {dropped} channels or patterns"
            )

    def handle_listing_complete(self, node_id: NodeId) -> None:
        """Mark a node's subscription listing as complete."""
        node = self._nodes[node_id]
        node.is_complete = True
        # Peers that are still receiving the listing get `PeerListingComplete` at the end of the listing
        # instead.
        self._broadcast(node_id, node, PeerListingComplete(node_id=node_id), skip_if_listing=True)

    def set_shard(self, node_id: NodeId, shard: str) -> bool:
        """Record a node's shard, and return whether it has moved. It then gets its peers' shard channels."""
        node = self._nodes.get(node_id)
        if node is None or node.shard == shard:
            return False
        node.shard = shard
        for other_id, other in self._nodes.items():
            if other is not node and other.shard == shard:
                self._queue_shard_channels(other_id, other, node)
                self._queue_shard_channels(node_id, node, other)
        return True

    def take_changes(self, node_id: NodeId) -> list[bytes]:
        """Take the queued frames with subscription changes for a peer."""
        node = self._nodes[node_id]
        changes, node.pending, node.pending_bytes = node.pending, deque(), 0
        return [frame for _, frame in changes]

    def next_listing_frame(self, node_id: NodeId) -> bytes | None:
        """Return the next frame of the complete listings for a peer. Listings are sent before later
        changes.
        """
        listings = self._nodes[node_id].listings
        while listings:
            other_id, frames = next(iter(listings.items()))
            if (frame := next(frames, None)) is not None:
                return frame
            del listings[other_id]
        return None

    def link_socket_of(self, node_id: NodeId) -> str | None:
        """Return the socket at which other nodes reach this node, or None if it is unknown."""
        node = self._nodes.get(node_id)
        return None if node is None else node.link

    def is_backlogged(self, node_id: NodeId) -> bool:
        """Whether a peer's backlog exceeds `PENDING_BYTES_MAX`."""
        node = self._nodes.get(node_id)
        return node is not None and node.pending_bytes > PENDING_BYTES_MAX

    def free_incrementally(self) -> bool:
        """Free one bucket of discarded names. Return False when none remain."""
        if self._garbage and not self._garbage[-1].free_incrementally():
            self._garbage.pop()
        return bool(self._garbage)

    def _listing_frames(self, node_id: NodeId, node: _Peer, listener: _Peer) -> Iterator[bytes]:
        """Yield the frames that list all of a node's subscriptions that `listener` should receive.

        Each frame is current when it is produced, and later changes are sent after it.
        """
        yield _encode_message_frame(PeerListingBegin(node_id=node_id, link=node.link or ""))
        for topic, names in node.names.items():
            if listener.receives_from(node, topic):
                for chunk in names.iter_chunks():
                    yield _encode_message_frame(PeerSubscriptions(node_id=node_id, topic=topic, added=chunk))
        if node.is_complete:
            yield _encode_message_frame(PeerListingComplete(node_id=node_id))

    def _queue_shard_channels(self, node_id: NodeId, node: _Peer, listener: _Peer) -> None:
        topic = SubscriptionKind.SHARD
        if listener.kind is PeerKind.LOCAL_NODE:
            for chunk in node.names[topic].iter_chunks():
                frame = _encode_message_frame(PeerSubscriptions(node_id=node_id, topic=topic, added=chunk))
                listener.pending.append((node_id, frame))
                listener.pending_bytes += len(frame)

    def _broadcast(
        self,
        node_id: NodeId,
        node: _Peer,
        message: object,
        *,
        topic: SubscriptionKind | None = None,
        skip_if_listing: bool = False,
    ) -> None:
        frame: bytes | None = None
        for other_id, other in self._nodes.items():
            if other_id == node_id or not other.receives_from(node, topic):
                continue
            if skip_if_listing and node_id in other.listings:
                continue
            # Encode the frame once for all recipients.
            frame = frame or _encode_message_frame(message)
            other.pending.append((node_id, frame))
            other.pending_bytes += len(frame)


def _encode_message_frame(message: object) -> bytes:
    return encode_frame(encode(message))
