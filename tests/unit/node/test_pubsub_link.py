"""Subscription messages between the engine and the bus: their order, and the resulting calls to the
engine.
"""

from collections.abc import Sequence

import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.node.fake_engine import EngineStandIn

from pycluster.cluster.messages.pubsub import (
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
from pycluster.node.member.pubsub_link import PubSubLink

OTHER = "b" * 40

SubscriptionBatch = tuple[bool, list[tuple[str, list[bytes], list[bytes]]], bool, int]


class RecordingEngine(EngineStandIn):
    """A fake engine that returns the batches queued by the test and records its calls."""

    def __init__(self) -> None:
        self.batches: list[SubscriptionBatch] = []
        self.calls: list[object] = []

    def announce_subscriptions(self) -> None:
        self.batches = [(True, [("channel", [b"old"], []), ("pattern", [b"o*"], [])], False, 0)]
        self.batches.append((False, [], True, 1))

    def bus_lost(self) -> None:
        self.calls.append("bus lost")

    def take_subscriptions(self) -> SubscriptionBatch | None:
        return self.batches.pop(0) if self.batches else None

    def confirm_subscriptions(self, number: int) -> None:
        self.calls.append(number)

    def update_peer_subscriptions(
        self, node_id: str, link: str, topic: str, added: Sequence[bytes], removed: Sequence[bytes]
    ) -> None:
        self.calls.append((node_id, link, topic, tuple(added), tuple(removed)))

    def begin_peer_resync(self, node_id: str) -> None:
        self.calls.append(("resync", node_id))

    def finish_peer_resync(self, node_id: str) -> None:
        self.calls.append(("complete", node_id))


class RecordingLinks:
    """A fake `PeerLinks` that records its calls."""

    name = "node-7000.sock"

    def __init__(self) -> None:
        self.calls: list[tuple[str, ...]] = []

    def add_node(self, node_id: str, name: str) -> None:
        self.calls.append(("add", node_id, name))

    def socket_name_of(self, node_id: str) -> str | None:
        return f"to-{node_id}" if ("add", node_id, "node-7001.sock") in self.calls else None

    def ensure_link(self, node_id: str) -> None:
        self.calls.append(("ensure", node_id))

    def forget(self, node_id: str) -> None:
        self.calls.append(("forget", node_id))

    def handle_bus_lost(self) -> None:
        self.calls.append(("bus lost",))

    def handle_closed_links(self) -> None:
        self.calls.append(("closed",))


async def test_bus_receives_a_full_listing_and_then_incremental_changes(nursery: trio.Nursery) -> None:
    engine, links = RecordingEngine(), RecordingLinks()
    link = PubSubLink(engine, links)
    outgoing, sent = trio.open_memory_channel[object](100)
    nursery.start_soon(link.send, outgoing.send)
    with trio.fail_after(WAIT_TIMEOUT_S):
        assert [await sent.receive() for _ in range(5)] == [
            SubscriptionsBegin(link="node-7000.sock"),
            NodeSubscriptions(topic=SubscriptionKind.CHANNEL, added=(b"old",)),
            NodeSubscriptions(topic=SubscriptionKind.PATTERN, added=(b"o*",)),
            SubscriptionsComplete(),
            SubscriptionBarrier(number=1),
        ]
        # Unsubscribing needs no barrier.
        engine.batches = [(False, [("shard", [], [b"s"])], False, 2)]
        link.handle_engine_changes()
        assert await sent.receive() == NodeSubscriptions(topic=SubscriptionKind.SHARD, removed=(b"s",))
        engine.batches = [(False, [("shard", [b"t"], [b"u"])], False, 4)]
        link.handle_engine_changes()
        assert [await sent.receive() for _ in range(3)] == [
            NodeSubscriptions(topic=SubscriptionKind.SHARD, removed=(b"u",)),
            NodeSubscriptions(topic=SubscriptionKind.SHARD, added=(b"t",)),
            SubscriptionBarrier(number=4),
        ]
        link.handle(SubscriptionBarrier(number=7))
        assert await sent.receive() == SubscriptionBarrierAck(number=7)
    assert links.calls == [("closed",)] * 2
    nursery.cancel_scope.cancel()


async def test_changes_wait_for_the_previous_barrier_but_acknowledgements_do_not(
    nursery: trio.Nursery, mock_clock: trio.testing.MockClock
) -> None:
    engine = RecordingEngine()
    link = PubSubLink(engine, RecordingLinks())
    outgoing, sent = trio.open_memory_channel[object](100)
    nursery.start_soon(link.send, outgoing.send)
    while await sent.receive() != SubscriptionBarrier(number=1):
        pass
    engine.batches = [(False, [("channel", [b"new"], [])], False, 2)]
    link.handle_engine_changes()
    link.handle(SubscriptionBarrier(number=7))
    await trio.testing.wait_all_tasks_blocked()
    assert (sent.receive_nowait(), len(engine.batches)) == (SubscriptionBarrierAck(number=7), 1)
    link.handle(SubscriptionBarrierAck(number=1))
    await trio.testing.wait_all_tasks_blocked()
    assert [sent.receive_nowait() for _ in range(2)][1] == SubscriptionBarrier(number=2)
    nursery.cancel_scope.cancel()


async def test_barrier_received_before_the_listing_is_acknowledged(nursery: trio.Nursery) -> None:
    link = PubSubLink(RecordingEngine(), RecordingLinks())
    outgoing, sent = trio.open_memory_channel[object](100)
    link.handle(SubscriptionBarrier(number=3))
    nursery.start_soon(link.send, outgoing.send)
    with trio.fail_after(WAIT_TIMEOUT_S):
        assert await sent.receive() == SubscriptionBarrierAck(number=3)
    nursery.cancel_scope.cancel()


def test_subscriptions_wait_for_peers_before_the_first_acknowledgement() -> None:
    engine = RecordingEngine()
    PubSubLink(engine, RecordingLinks())
    assert engine.calls == [0]


async def test_lost_bus_is_reported_to_the_engine_and_the_links() -> None:
    engine, links = RecordingEngine(), RecordingLinks()
    outgoing, _sent = trio.open_memory_channel[object](100)
    with trio.move_on_after(0):
        await PubSubLink(engine, links).send(outgoing.send)
    assert (engine.calls, links.calls) == ([0, "bus lost"], [("bus lost",)])


def test_peer_subscriptions_update_the_engine_and_open_links() -> None:
    engine, links = RecordingEngine(), RecordingLinks()
    link = PubSubLink(engine, links)
    # A change may arrive before the listing that also contains it.
    link.handle(PeerSubscriptions(node_id=OTHER, topic=SubscriptionKind.CHANNEL, added=(b"early",)))
    link.handle(PeerListingBegin(node_id=OTHER, link="node-7001.sock"))
    link.handle(
        PeerSubscriptions(node_id=OTHER, topic=SubscriptionKind.PATTERN, added=(b"p*",), removed=(b"q",))
    )
    link.handle(PeerSubscriptions(node_id=OTHER, topic=SubscriptionKind.CHANNEL, removed=(b"x",)))
    link.handle(PeerListingComplete(node_id=OTHER))
    link.handle(SubscriptionBarrierAck(number=3))
    link.handle(PeerDisconnected(node_id=OTHER))
    assert engine.calls == [
        0,
        ("resync", OTHER),
        (OTHER, f"to-{OTHER}", "pattern", (b"p*",), (b"q",)),
        (OTHER, f"to-{OTHER}", "channel", (), (b"x",)),
        ("complete", OTHER),
        3,
    ]
    assert links.calls == [("add", OTHER, "node-7001.sock"), ("ensure", OTHER), ("forget", OTHER)]
