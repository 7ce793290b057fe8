"""Subscription barriers: tracks which nodes have not yet applied another node's subscriptions. No I/O.

A node confirms a subscription to its client only once all other nodes know about it, so it sends a barrier to
the bus. The bus forwards the barrier to each other node, behind the messages already queued for that node,
and acknowledges it when all have replied or disconnected. Other hosts, and nodes that predate the bus,
receive the barrier once they connect. Another host is treated like a node: it forwards the barrier to its own
nodes, but never to a third host.
"""

from collections import deque
from collections.abc import Iterable

import attrs

from pycluster.cluster.charter.charter import HostId
from pycluster.cluster.view import NodeId

CHECKS_MAX = 1_000
"""The maximum number of pending barriers. They only pile up while a node hangs. The oldest are then dropped,
as their senders have stopped waiting.
"""


@attrs.define
class _Node:
    """A connected node, or another host."""

    is_host: bool = False
    question: int | None = None
    """The number of the next barrier to send to this peer."""
    answer: int | None = None
    """The number of this peer's own latest completed barrier, until the acknowledgement is sent."""


@attrs.define
class _Check:
    """A node's pending barrier, and the peers that have not acknowledged it yet."""

    node_id: NodeId
    number: int
    """The number that the node gave the barrier."""
    question: int
    """The number under which the bus forwards the barrier to the other peers."""
    missing: set[NodeId]


class SubscriptionChecks:
    """Tracks which peers have not yet acknowledged which barriers.

    Methods that return a set of nodes return those for which a barrier or an acknowledgement is now ready to
    be sent.

    Args:
        expected: Nodes that may already be running and are expected to connect soon.
        expected_hosts: Other hosts that are expected to connect soon.
    """

    def __init__(self, expected: Iterable[NodeId] = (), expected_hosts: Iterable[HostId] = ()) -> None:
        self._expected = set(expected)
        self._expected_hosts = set(expected_hosts)
        self._nodes: dict[NodeId, _Node] = {}
        self._checks: deque[_Check] = deque(maxlen=CHECKS_MAX)
        self._questions_count = 0

    def handle_connected(self, node_id: NodeId, *, is_host: bool = False) -> None:
        """Register a connected peer, and queue a barrier for it if pending barriers are waiting for that
        peer.
        """
        self._expected.discard(node_id)
        self._expected_hosts.discard(node_id)
        is_missed = any(node_id in check.missing for check in self._checks)
        self._nodes[node_id] = _Node(is_host, question=self._questions_count if is_missed else None)
        self._answer_complete()

    def handle_lost(self, node_id: NodeId) -> frozenset[NodeId]:
        """Remove a disconnected peer: drop its barriers and stop waiting for its acknowledgements."""
        self._nodes.pop(node_id, None)
        self.forget_checks(node_id)
        return self._remove_missing(node_id, self._questions_count)

    def forget_checks(self, node_id: NodeId) -> None:
        """Drop a node's pending barriers, because it may return as a new process that restarts the
        numbering.
        """
        self._checks = deque((check for check in self._checks if check.node_id != node_id), CHECKS_MAX)

    def expect_nobody(self) -> frozenset[NodeId]:
        """Stop waiting for expected peers that have not connected yet."""
        absent = self._expected | self._expected_hosts
        self._expected, self._expected_hosts = set(), set()
        return frozenset().union(
            *(self._remove_missing(node_id, self._questions_count) for node_id in absent)
        )

    def handle_check(self, node_id: NodeId, number: int) -> frozenset[NodeId]:
        """Start a barrier for all subscriptions that a node has announced so far."""
        # Only another host can send a barrier before it is registered, because barriers to that host use a
        # separate connection.
        asking = self._nodes.get(node_id, _Node(is_host=True))
        others, expected = self._nodes.keys() - {node_id}, self._expected - {node_id}
        if asking.is_host:
            others -= {key for key, node in self._nodes.items() if node.is_host}
        else:
            expected |= self._expected_hosts
        self._questions_count += 1
        for other in others:
            self._nodes[other].question = self._questions_count
        self._checks.append(_Check(node_id, number, self._questions_count, others | expected))
        return frozenset(others) | self._answer_complete()

    def handle_heard(self, node_id: NodeId, question: int) -> frozenset[NodeId]:
        """Record that a peer has applied everything that was sent before the barrier `question`."""
        return self._remove_missing(node_id, question)

    def take_question(self, node_id: NodeId) -> int | None:
        """Take the number of the barrier to send to a peer after its queued messages, or None if there is
        none.
        """
        node = self._nodes.get(node_id, _Node())
        question, node.question = node.question, None
        return question

    def take_answer(self, node_id: NodeId) -> int | None:
        """Take the number of a peer's latest completed barrier, or None if none has completed since the last
        call.
        """
        node = self._nodes.get(node_id, _Node())
        answer, node.answer = node.answer, None
        return answer

    def _remove_missing(self, node_id: NodeId, question: int) -> frozenset[NodeId]:
        for check in self._checks:
            if check.question <= question:
                check.missing.discard(node_id)
        return self._answer_complete()

    def _answer_complete(self) -> frozenset[NodeId]:
        complete = [check for check in self._checks if not check.missing and check.node_id in self._nodes]
        for check in complete:
            self._checks.remove(check)
            self._nodes[check.node_id].answer = check.number
        return frozenset(check.node_id for check in complete)
