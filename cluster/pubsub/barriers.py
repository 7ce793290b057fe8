"""Subscription barriers: tracks which nodes have not yet applied another node's subscriptions. No I/O.

A node confirms a subscription to its client only once all other nodes know about the subscription, so the
node sends a barrier to the bus. The bus forwards the barrier to each other node, behind the messages already
queued for that node, and acknowledges the barrier when all those nodes have replied or disconnected. Nodes
that predate the bus receive the barrier once they connect. Another host is treated like a node, and forwards
the barrier to its own nodes, but never to a third host. Its nodes can publish while it is disconnected, so
barriers wait for it for as long as it is expected.
"""

from collections import deque
from collections.abc import Iterable

import attrs

from pycluster.cluster.map.cluster_map import HostId
from pycluster.cluster.view import NodeId

PENDING_BARRIERS_MAX = 1_000
"""The maximum number of pending barriers. They only pile up while a node hangs. The oldest are then dropped,
as their senders have stopped waiting.
"""


@attrs.define
class _Peer:
    """A connected node, or another host."""

    is_host: bool = False
    barrier_seq: int | None = None
    """The number of the next barrier to send to this peer."""
    ack_number: int | None = None
    """The number of this peer's own latest completed barrier, until the acknowledgement is sent."""


@attrs.define
class _Barrier:
    """A node's pending barrier, and the peers that have not acknowledged it yet."""

    node_id: NodeId
    number: int
    """The number that the node gave the barrier."""
    barrier_seq: int
    """The number under which the bus forwards the barrier to the other peers."""
    missing: set[NodeId]


class SubscriptionBarriers:
    """Tracks which peers have not yet acknowledged which barriers.

    Some methods return a set of nodes. A barrier or an acknowledgement is now ready to be sent to each of
    those nodes.

    Args:
        expected: Nodes that may already be running and are expected to connect soon.
    """

    def __init__(self, expected: Iterable[NodeId] = ()) -> None:
        self._expected = set(expected)
        self._expected_hosts: frozenset[HostId] = frozenset()
        self._nodes: dict[NodeId, _Peer] = {}
        self._barriers: deque[_Barrier] = deque(maxlen=PENDING_BARRIERS_MAX)
        self._last_barrier_seq = 0

    def handle_connected(self, node_id: NodeId, *, is_host: bool = False) -> None:
        """Register a connected peer, and queue a barrier for it if pending barriers are waiting for that
        peer.
        """
        self._expected.discard(node_id)
        is_awaited = any(node_id in barrier.missing for barrier in self._barriers)
        self._nodes[node_id] = _Peer(is_host, barrier_seq=self._last_barrier_seq if is_awaited else None)
        self._ack_completed_barriers()

    def handle_disconnected(self, node_id: NodeId) -> frozenset[NodeId]:
        """Remove a disconnected peer: drop its barriers, and stop waiting unless it is an expected host."""
        self._nodes.pop(node_id, None)
        self.drop_barriers(node_id)
        if node_id in self._expected_hosts:
            return frozenset()
        return self._mark_peer_acked(node_id, self._last_barrier_seq)

    def drop_barriers(self, node_id: NodeId) -> None:
        """Drop a node's pending barriers, because the node may return as a new process that restarts the
        numbering.
        """
        self._barriers = deque(
            (barrier for barrier in self._barriers if barrier.node_id != node_id), PENDING_BARRIERS_MAX
        )

    def set_expected_hosts(self, hosts: frozenset[HostId]) -> frozenset[NodeId]:
        """Set the other hosts for which barriers wait even while they are disconnected."""
        absent = self._expected_hosts - hosts - self._nodes.keys()
        self._expected_hosts = hosts
        return self._stop_waiting_for(absent)

    def stop_waiting_for_peers(self) -> frozenset[NodeId]:
        """Stop waiting for expected nodes that have not connected yet."""
        absent, self._expected = self._expected, set()
        return self._stop_waiting_for(absent)

    def handle_barrier(self, node_id: NodeId, number: int) -> frozenset[NodeId]:
        """Start a barrier for all subscriptions that a node has announced so far."""
        # Only another host can send a barrier before it is registered, because barriers to that host use a
        # separate connection.
        requester = self._nodes.get(node_id, _Peer(is_host=True))
        others, expected = self._nodes.keys() - {node_id}, self._expected - {node_id}
        if requester.is_host:
            others -= {key for key, node in self._nodes.items() if node.is_host}
        else:
            expected |= self._expected_hosts
        self._last_barrier_seq += 1
        for other in others:
            self._nodes[other].barrier_seq = self._last_barrier_seq
        self._barriers.append(_Barrier(node_id, number, self._last_barrier_seq, others | expected))
        return frozenset(others) | self._ack_completed_barriers()

    def handle_ack(self, node_id: NodeId, barrier_seq: int) -> frozenset[NodeId]:
        """Record that a peer has applied everything that was sent before the barrier `barrier_seq`."""
        return self._mark_peer_acked(node_id, barrier_seq)

    def take_barrier(self, node_id: NodeId) -> int | None:
        """Take the number of the barrier to send to a peer after its queued messages, or None if there is
        none.
        """
        node = self._nodes.get(node_id, _Peer())
        barrier_seq, node.barrier_seq = node.barrier_seq, None
        return barrier_seq

    def take_ack(self, node_id: NodeId) -> int | None:
        """Take the number of a peer's latest completed barrier, or None if none has completed since the last
        call.
        """
        node = self._nodes.get(node_id, _Peer())
        ack_number, node.ack_number = node.ack_number, None
        return ack_number

    def _stop_waiting_for(self, peers: Iterable[NodeId]) -> frozenset[NodeId]:
        return frozenset().union(*(self._mark_peer_acked(peer, self._last_barrier_seq) for peer in peers))

    def _mark_peer_acked(self, node_id: NodeId, barrier_seq: int) -> frozenset[NodeId]:
        for barrier in self._barriers:
            if barrier.barrier_seq <= barrier_seq:
                barrier.missing.discard(node_id)
        return self._ack_completed_barriers()

    def _ack_completed_barriers(self) -> frozenset[NodeId]:
        complete = [
            barrier for barrier in self._barriers if not barrier.missing and barrier.node_id in self._nodes
        ]
        for barrier in complete:
            self._barriers.remove(barrier)
            self._nodes[barrier.node_id].ack_number = barrier.number
        return frozenset(barrier.node_id for barrier in complete)
