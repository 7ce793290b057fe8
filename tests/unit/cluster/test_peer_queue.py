"""The send queue for a disconnected host is bounded and drops outdated messages."""

from unit.cluster.plans import HOST_ID, incarnation_of

from pycluster.bus.peers.queue import MESSAGE_TTL_MS, MESSAGES_MAX, PeerQueue
from pycluster.cluster.messages.incarnations import NodeDirective
from pycluster.cluster.messages.peers import (
    Ballot,
    GossipUpdate,
    GossipVersionVector,
    Heartbeat,
    HostReportAck,
)


def heartbeat(version: int) -> Heartbeat:
    return Heartbeat(ballot=Ballot(number=1, host_id=HOST_ID), version=version)


def drain(queue: PeerQueue, *, now_ms: int = 0) -> list[object]:
    messages = []
    while (message := queue.take(now_ms=now_ms)) is not None:
        messages.append(message)
    return messages


def test_newer_message_supersedes_an_older_one_on_the_same_subject() -> None:
    queue = PeerQueue()
    ack = HostReportAck(seq=1)
    for message in (heartbeat(1), ack, heartbeat(2)):
        queue.put(message, now_ms=0)
    assert drain(queue) == [ack, heartbeat(2)]


def test_directives_gossip_updates_and_replies_do_not_supersede_each_other() -> None:
    queue = PeerQueue()
    messages = [
        *(NodeDirective(incarnation=incarnation_of(index), fence_version=1) for index in range(2)),
        *(GossipUpdate(host_id=HOST_ID, since_seq=number, seq=number + 1, nodes=()) for number in range(2)),
        *(GossipVersionVector(versions=(), is_reply=is_reply) for is_reply in (False, True)),
    ]
    for message in messages:
        queue.put(message, now_ms=0)
    assert drain(queue) == messages


def test_stale_messages_are_dropped() -> None:
    queue = PeerQueue()
    queue.put(heartbeat(1), now_ms=0)
    queue.put(HostReportAck(seq=1), now_ms=MESSAGE_TTL_MS)
    assert drain(queue, now_ms=MESSAGE_TTL_MS + 1) == [HostReportAck(seq=1)]


def test_oldest_messages_are_dropped_when_the_queue_is_full() -> None:
    queue = PeerQueue()
    updates = [
        GossipUpdate(host_id=HOST_ID, since_seq=0, seq=number, nodes=())
        for number in range(1, MESSAGES_MAX + 3)
    ]
    for message in updates:
        queue.put(message, now_ms=0)
    assert drain(queue) == updates[2:]
