"""The bus forwards each node's pub/sub subscriptions to the other nodes."""

import pytest
from unit.cluster.bus_clients import join, next_of, running_bus, status
from unit.cluster.plans import node_id

from pycluster.bus.pubsub import hub as pubsub_hub
from pycluster.bus.spec import BusSpec
from pycluster.cluster.messages.local import encode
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
from pycluster.cluster.pubsub import subscription_table
from pycluster.cluster.view import LinkState

pytestmark = pytest.mark.usefixtures("fake_node_process")


async def test_subscriptions_are_forwarded_to_other_nodes(
    spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    # The other nodes of the plan never connect.
    monkeypatch.setattr(pubsub_hub, "RECONNECT_GRACE_MS", 1)
    async with running_bus(spec):
        publisher, _ = await join(spec, 0)
        subscriber, _ = await join(spec, 1)
        await subscriber.send(encode(SubscriptionsBegin(link="node-1.sock")))
        await subscriber.send(encode(NodeSubscriptions(topic=SubscriptionKind.CHANNEL, added=(b"news",))))
        await subscriber.send(encode(SubscriptionsComplete()))
        await subscriber.send(encode(SubscriptionBarrier(number=5)))
        assert await next_of(publisher, PeerListingBegin) == PeerListingBegin(
            node_id=node_id(1), link="node-1.sock"
        )
        while (await next_of(publisher, PeerSubscriptions)).added != (b"news",):
            pass
        await next_of(publisher, PeerListingComplete)
        barrier = await next_of(publisher, SubscriptionBarrier)
        await publisher.send(encode(SubscriptionBarrierAck(number=barrier.number)))
        assert (await next_of(subscriber, SubscriptionBarrierAck)).number == 5
        await subscriber.aclose()
        assert await next_of(publisher, PeerDisconnected) == PeerDisconnected(node_id=node_id(1))


async def test_slow_reader_is_disconnected_and_gets_a_full_listing_on_reconnect(
    spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subscription_table, "PENDING_BYTES_MAX", 100_000)
    async with running_bus(spec):
        slow_reader, _ = await join(spec, 0)
        subscriber, _ = await join(spec, 1)
        await subscriber.send(encode(SubscriptionsBegin(link="node-1.sock")))
        while (await status(spec)).nodes[0].record.link is LinkState.CONNECTED:
            names = tuple(b"%060d" % number for number in range(1_000))
            await subscriber.send(encode(NodeSubscriptions(topic=SubscriptionKind.CHANNEL, added=names)))
        await slow_reader.aclose()
        reconnected, _ = await join(spec, 0)
        assert (await next_of(reconnected, PeerSubscriptions)).node_id == node_id(1)
