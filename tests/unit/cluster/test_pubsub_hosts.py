"""Pub/sub connections between hosts, over a fake network."""

import random
from collections.abc import Callable
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio
import trio.testing

from pycluster.bus.peers.stream import PeerStream
from pycluster.bus.pubsub.hosts import (
    FAILURE_DELAY_S,
    RECONNECT_DELAY_MIN_S,
    PublishedMessages,
    PubSubBridge,
    SubscriptionsRequest,
)
from pycluster.bus.pubsub.hub import PubSubHub
from pycluster.bus.pubsub.relay import RELAY_SOCKET_NAME, PubSubRelay
from pycluster.cluster.messages.local import decode, encode
from pycluster.cluster.messages.pubsub import (
    PeerDisconnected,
    PeerListingBegin,
    SubscriptionBarrier,
    SubscriptionBarrierAck,
)
from pycluster.cluster.pubsub.frames import GAP_NOTICE

LOCAL_HOST, REMOTE_HOST = "a" * 40, "b" * 40
OLD_NODE, NEW_NODE = "c" * 40, "d" * 40


class FakeRunner:
    """A fake runner whose cluster map has nodes on the remote host."""

    def __init__(self, *node_ids: str) -> None:
        self.host = SimpleNamespace(host_id=LOCAL_HOST, cluster_map=None)
        self._changed = trio.Event()
        self.set_nodes(*node_ids)

    def set_nodes(self, *node_ids: str, is_fenced: bool = False) -> None:
        """Install a new cluster map with these nodes."""
        members = {node_id: SimpleNamespace(host_id=REMOTE_HOST, shard_id="shard") for node_id in node_ids}
        self.host.cluster_map = SimpleNamespace(
            members=tuple(members.values()),
            members_by_id=members,
            shards_by_id={"shard": SimpleNamespace(plain_port=None)},
            fenced_hosts=frozenset([REMOTE_HOST] if is_fenced else []),
        )
        self._changed.set()
        self._changed = trio.Event()

    async def wait_until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            await self._changed.wait()


class FakePeerStream:
    """A fake connection to the remote host that delivers the messages that the test injects."""

    peer = SimpleNamespace(host_id=REMOTE_HOST)

    def __init__(self) -> None:
        self._sender, self._receiver = trio.open_memory_channel[Any](0)
        self.sent: list[object] = []
        self.is_relaxed = False

    async def __aenter__(self) -> FakePeerStream:
        return self

    async def __aexit__(self, *_: object) -> None:
        """Do nothing."""

    def set_probes(self, *, is_relaxed: bool) -> None:
        self.is_relaxed = is_relaxed

    async def send(self, message: dict[str, Any]) -> None:
        self.sent.append(decode(message))

    async def disconnect(self) -> None:
        await self._sender.send(None)
        await trio.testing.wait_all_tasks_blocked()

    async def receive(self) -> Any:
        return await self._receiver.receive()

    async def inject(self, message: object) -> None:
        await self._sender.send(encode(message))
        await trio.testing.wait_all_tasks_blocked()


async def test_reconnect_backoff_resets_when_the_remote_host_connects(
    tmp_path: Path, nursery: trio.Nursery, autojump_clock: trio.testing.MockClock
) -> None:
    calls, called = trio.open_memory_channel[float](0)

    async def call(host_id: str) -> PeerStream:
        await calls.send(trio.current_time())
        raise ConnectionRefusedError

    runner: Any = FakeRunner(OLD_NODE)
    hosts = PubSubBridge(PubSubHub(()), runner, tmp_path, call, random.Random(1))
    nursery.start_soon(hosts.run)
    called_at_s = [await called.receive() for _ in range(10)]
    assert called_at_s[-1] - called_at_s[-2] > 5 * RECONNECT_DELAY_MIN_S
    caller: Any = FakePeerStream()
    nursery.start_soon(hosts.serve, caller)
    assert await called.receive() - called_at_s[-1] <= RECONNECT_DELAY_MIN_S
    nursery.cancel_scope.cancel()


async def test_connection_tolerates_nodes_missing_from_the_cluster_map(
    tmp_path: Path, nursery: trio.Nursery
) -> None:
    calls: list[str] = []
    remote: Any = FakePeerStream()

    async def call(host_id: str) -> PeerStream:
        calls.append(host_id)
        stream: PeerStream = remote
        return stream

    runner: Any = FakeRunner(OLD_NODE)
    hub = PubSubHub(())
    nursery.start_soon(PubSubBridge(hub, runner, tmp_path, call, random.Random(1)).run)
    await remote.inject(PeerListingBegin(node_id=OLD_NODE, link="node-1.sock"))
    await remote.inject(PeerListingBegin(node_id=NEW_NODE, link="node-2.sock"))
    assert (hub.socket_name_of(OLD_NODE), hub.socket_name_of(NEW_NODE)) == (RELAY_SOCKET_NAME, None)
    runner.set_nodes(NEW_NODE)
    await remote.inject(PeerDisconnected(node_id=OLD_NODE))
    assert (hub.socket_name_of(OLD_NODE), hub.socket_name_of(NEW_NODE)) == (None, RELAY_SOCKET_NAME)
    assert calls == [REMOTE_HOST]
    nursery.cancel_scope.cancel()


async def test_idle_connection_is_probed_only_when_it_may_be_dead(
    tmp_path: Path, nursery: trio.Nursery
) -> None:
    outgoing: Any = FakePeerStream()
    incoming: Any = FakePeerStream()

    async def call(host_id: str) -> PeerStream:
        stream: PeerStream = outgoing
        return stream

    runner: Any = FakeRunner(OLD_NODE)
    bridge = PubSubBridge(PubSubHub(()), runner, tmp_path, call, random.Random(1))
    nursery.start_soon(bridge.run)
    await outgoing.inject(PeerListingBegin(node_id=OLD_NODE, link="node-1.sock"))
    probe = PublishedMessages(node_ids=(), data=b"", is_last_part=False)
    request = PublishedMessages(node_ids=(), data=b"", is_last_part=False, requests_probe=True)

    nursery.start_soon(bridge.serve, incoming)
    await incoming.inject(probe)
    assert outgoing.sent == [SubscriptionsRequest(), probe]
    await incoming.inject(request)
    assert outgoing.sent[2:] == [probe]

    for is_fenced in (True, False):
        runner.set_nodes(OLD_NODE, is_fenced=is_fenced)
        await trio.testing.wait_all_tasks_blocked()
        assert outgoing.is_relaxed is incoming.is_relaxed is (not is_fenced)

    await incoming.disconnect()
    assert outgoing.sent[3:] == [request]
    nursery.cancel_scope.cancel()


@pytest.mark.parametrize("is_idle", [False, True])
async def test_lost_connection_is_a_gap_unless_its_host_was_idle(
    tmp_path: Path, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch, is_idle: bool
) -> None:
    delivered: list[bytes] = []
    monkeypatch.setattr(PubSubRelay, "deliver", lambda _relay, _nodes, data: delivered.append(data))
    incoming: Any = FakePeerStream()
    runner: Any = FakeRunner(OLD_NODE)
    unused_connect: Any = None
    bridge = PubSubBridge(PubSubHub(()), runner, tmp_path, unused_connect, random.Random(1))
    nursery.start_soon(bridge.serve, incoming)
    await incoming.inject(PublishedMessages(node_ids=(NEW_NODE,), data=b"message", is_idle=is_idle))
    await incoming.disconnect()
    assert delivered == ([b"message"] if is_idle else [b"message", GAP_NOTICE])


@pytest.mark.parametrize("end", ["fence", "fence of a hung bus", "removal", "stop"])
async def test_subscriptions_wait_for_an_unreachable_host_until_it_cannot_publish(
    tmp_path: Path, nursery: trio.Nursery, autojump_clock: trio.testing.MockClock, end: str
) -> None:
    local_id = "e" * 40
    node: Any = FakePeerStream()
    incoming: Any = FakePeerStream()
    runner: Any = FakeRunner(OLD_NODE)
    hub, welcomed = PubSubHub(()), trio.Event()

    async def call(host_id: str) -> Any:
        await trio.sleep_forever()

    async def ignore(data: bytes) -> None:
        """Discard the other nodes' subscriptions."""

    node.send_encoded = ignore
    bridge = PubSubBridge(hub, runner, tmp_path, call, random.Random(1))
    welcomed.set()
    nursery.start_soon(bridge.run)
    nursery.start_soon(hub.serve, node, local_id, "shard", welcomed)
    if end == "fence of a hung bus":
        nursery.start_soon(bridge.serve, incoming)
    await trio.sleep(60)
    hub.handle(local_id, SubscriptionBarrier(number=1))
    await trio.sleep(60)
    assert not node.sent
    if end == "removal":
        runner.set_nodes()
    elif end == "stop":
        for message in (PeerListingBegin(node_id=OLD_NODE, link="a"), PeerDisconnected(node_id=OLD_NODE)):
            hub.handle_host_message(REMOTE_HOST, message, "shard", RELAY_SOCKET_NAME)
    else:
        runner.set_nodes(OLD_NODE, is_fenced=True)
        await trio.sleep(FAILURE_DELAY_S - 0.01)
        assert not node.sent
    await trio.sleep(0.02)
    # A later subscription does not wait, so it is not disconnected again.
    hub.handle(local_id, SubscriptionBarrier(number=2))
    await trio.sleep(0.01)
    assert node.sent == [SubscriptionBarrierAck(number=1), SubscriptionBarrierAck(number=2)]
    nursery.cancel_scope.cancel()


async def test_restored_link_is_logged_and_counted_once(
    tmp_path: Path,
    nursery: trio.Nursery,
    autojump_clock: trio.testing.MockClock,
    caplog: pytest.LogCaptureFixture,
) -> None:
    first, second = FakePeerStream(), FakePeerStream()
    attempts = iter([None, first, None, None, second])

    async def call(host_id: str) -> Any:
        if (stream := next(attempts)) is None:
            raise ConnectionRefusedError
        return stream

    runner: Any = FakeRunner(OLD_NODE)
    hub = PubSubHub(())
    nursery.start_soon(PubSubBridge(hub, runner, tmp_path, call, random.Random(1)).run)
    await trio.sleep(60)
    assert (first.sent, hub.gap_count) == ([SubscriptionsRequest()], 0)
    await first.disconnect()
    await trio.sleep(60)
    assert (second.sent, hub.gap_count) == ([SubscriptionsRequest()], 1)
    assert "subscribers that missed messages: the peer closed the connection" in caplog.text
    nursery.cancel_scope.cancel()
