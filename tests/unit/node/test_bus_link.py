"""A node's link to the bus over a real socket: the handshake, view updates and reconnection."""

import random
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from pathlib import Path

import attrs
import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.plans import hello, incarnation_of, planned_view

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.messages.cached_view import CachedView
from pycluster.cluster.messages.incarnations import (
    ExportDirective,
    NodeDirective,
    ReplicationState,
    ReplicationStateUpdate,
)
from pycluster.cluster.messages.local import (
    HelloRefused,
    NodeHello,
    NodeStats,
    NodeWelcome,
    TopologyUpdate,
    ViewPart,
    decode,
    encode,
)
from pycluster.cluster.messages.pubsub import (
    FromBus,
    PeerDisconnected,
    SubscriptionBarrier,
    SubscriptionBarrierAck,
)
from pycluster.cluster.messages.requests import (
    CancelTransfer,
    RequestDone,
    TransferProgress,
    TransferSlots,
    TransferState,
)
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ClusterView, Health
from pycluster.node.member import bus_link
from pycluster.node.member.bus_link import BusLink
from pycluster.runtime.frames import FrameStream

VIEW = planned_view()
NEWER = VIEW.with_node(attrs.evolve(VIEW.nodes[1], health=Health.FAIL))
UPDATE = TopologyUpdate(
    since_version=VIEW.version,
    version=NEWER.version,
    current_epoch=NEWER.current_epoch,
    nodes=(NEWER.nodes[1],),
)
STATS = NodeStats(keys_count=1, memory_used_bytes=2, clients_count=3)
DATA = ReplicationState(offset=5)

BusScript = Callable[[FrameStream], Awaitable[None]]


class RecordingMember:
    """A fake member that passes each view that it receives to the test."""

    def __init__(self) -> None:
        self.hello: NodeHello = hello(0)
        self.status: NodeStats = STATS
        self.status_inputs = (0, 0)
        self._send, self.views = trio.open_memory_channel[ClusterView](100)

    def apply(self, view: ClusterView) -> None:
        self._cached = CachedView(view)
        self._send.send_nowait(view)

    def update(self, update: TopologyUpdate) -> None:
        self._cached.update(update)
        self._send.send_nowait(self._cached.view)


async def receive(frames: FrameStream) -> object:
    frame = await frames.receive()
    return None if frame is None else decode(frame)


async def listen(path: Path, nursery: trio.Nursery, script: BusScript) -> None:
    """Start a fake bus that runs `script` for each connection and then closes it."""
    server = trio.socket.socket(trio.socket.AF_UNIX, trio.socket.SOCK_STREAM)
    await server.bind(str(path))
    server.listen()

    async def serve(stream: trio.SocketStream) -> None:
        async with FrameStream(stream) as frames:
            with suppress(trio.BrokenResourceError):
                await script(frames)

    await nursery.start(partial(trio.serve_listeners, serve, [trio.SocketListener(server)]))


@pytest.fixture
def socket_path(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.setattr(bus_link, "RECONNECT_INITIAL_MS", 1)
    monkeypatch.setattr(bus_link, "RECONNECT_MAX_MS", 4)
    monkeypatch.setattr(bus_link, "STATUS_INTERVAL_MS", 1)
    return tmp_path / "bus.sock"


@pytest.fixture
def member() -> RecordingMember:
    return RecordingMember()


class RecordingPubSub:
    """A fake pub/sub link that sends nothing and records the messages that it receives."""

    def __init__(self) -> None:
        self.received: list[object] = []

    async def send(self, send: Callable[[object], Awaitable[None]]) -> None:
        await trio.sleep_forever()

    def handle(self, message: FromBus) -> None:
        self.received.append(message)


class FakeShardState:
    """A fake shard state that reports a constant replication state and passes directives to the test."""

    def __init__(self) -> None:
        self.changed = trio.Event()
        self._send, self.directives = trio.open_memory_channel[NodeDirective | ExportDirective](10)

    def replication_state(self) -> ReplicationState:
        return DATA

    def handle_directive(self, directive: NodeDirective | ExportDirective) -> None:
        self._send.send_nowait(directive)


def start(
    nursery: trio.Nursery,
    path: Path,
    member: RecordingMember,
    pubsub: RecordingPubSub | None = None,
    shard_state: FakeShardState | None = None,
) -> BusLink:
    link = BusLink(
        path, member, random.Random(1), pubsub or RecordingPubSub(), shard_state or FakeShardState()
    )
    nursery.start_soon(link.run)
    return link


async def test_link_sends_hello_and_applies_the_welcome_and_updates(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery
) -> None:
    async def bus(frames: FrameStream) -> None:
        assert await receive(frames) == hello(0)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        await frames.send(encode(UPDATE))
        await trio.sleep_forever()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        link = start(nursery, socket_path, member)
        assert await member.views.receive() == VIEW
        assert await member.views.receive() == NEWER
        assert link.counters.received_count == 2
        nursery.cancel_scope.cancel()


async def test_link_reports_the_replication_state_and_delivers_directives(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery
) -> None:
    reported = trio.Event()
    directive = NodeDirective(incarnation=incarnation_of(0), fence_version=7)

    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        await frames.send(encode(directive))
        while await receive(frames) != ReplicationStateUpdate(data=DATA):
            pass
        reported.set()
        await trio.sleep_forever()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        shard_state = FakeShardState()
        start(nursery, socket_path, member, shard_state=shard_state)
        assert await shard_state.directives.receive() == directive
        await reported.wait()
        nursery.cancel_scope.cancel()


async def test_changed_settings_are_followed_by_new_stats_at_once(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(bus_link, "STATUS_INTERVAL_MS", 10**9)
    shard_state, reported = FakeShardState(), trio.Event()

    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        assert {type(await receive(frames)) for _ in range(2)} == {NodeStats, ReplicationStateUpdate}
        await trio.testing.wait_all_tasks_blocked()
        member.status_inputs = (0, 1)
        changed, shard_state.changed = shard_state.changed, trio.Event()
        changed.set()
        assert await receive(frames) == STATS
        reported.set()
        await trio.sleep_forever()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        start(nursery, socket_path, member, shard_state=shard_state)
        await reported.wait()
        nursery.cancel_scope.cancel()


async def test_unknown_messages_from_a_newer_bus_are_ignored(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery
) -> None:
    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        await frames.send({"v": 1, "t": "BusMood", "mood": "good"})
        await frames.send(encode(UPDATE))
        await trio.sleep_forever()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        start(nursery, socket_path, member)
        assert await member.views.receive() == VIEW
        assert await member.views.receive() == NEWER
        nursery.cancel_scope.cancel()


async def test_node_sends_its_stats_only_after_they_have_changed(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery
) -> None:
    sender, statuses = trio.open_memory_channel[object](0)

    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        while True:
            if isinstance(message := await receive(frames), NodeStats):
                await sender.send(message)

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        start(nursery, socket_path, member)
        assert await statuses.receive() == STATS
        for keys_count in (5, 6):
            # Unchanged stats would be sent many times meanwhile.
            await trio.sleep(0.02)
            member.status = attrs.evolve(STATS, keys_count=keys_count)
            assert await statuses.receive() == member.status
        nursery.cancel_scope.cancel()


async def test_link_waits_for_the_bus_to_start(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        await trio.sleep_forever()

    caplog.set_level("INFO")
    with trio.fail_after(WAIT_TIMEOUT_S):
        start(nursery, socket_path, member)
        while "waiting for the bus" not in caplog.text:
            await trio.lowlevel.checkpoint()
        await listen(socket_path, nursery, bus)
        assert await member.views.receive() == VIEW
        nursery.cancel_scope.cancel()


async def close_immediately(frames: FrameStream) -> None:
    """Close the connection immediately, like a bus that is killed."""


async def refuse(frames: FrameStream) -> None:
    await frames.send(encode(HelloRefused(reason="already exited")))


async def send_unknown_message(frames: FrameStream) -> None:
    await frames.send({"v": 1, "t": "Nonsense"})


async def send_update_before_welcome(frames: FrameStream) -> None:
    await frames.send(encode(UPDATE))


async def send_invalid_frame(frames: FrameStream) -> None:
    await frames._stream.send_all(b"\xff\xff\xff\xff")


async def skip_a_version(frames: FrameStream) -> None:
    await frames.send(encode(NodeWelcome(view=VIEW)))
    await frames.send(encode(attrs.evolve(UPDATE, since_version=VIEW.version + 1, version=VIEW.version + 2)))


async def send_inconsistent_view_parts(frames: FrameStream) -> None:
    await frames.send(encode(ViewPart(nodes=VIEW.nodes[:1])))
    await frames.send(encode(NodeWelcome(view=VIEW)))


async def refuse_after_welcome(frames: FrameStream) -> None:
    await frames.send(encode(NodeWelcome(view=VIEW)))
    await frames.send(encode(HelloRefused(reason="too late")))


@pytest.mark.parametrize(
    "fault",
    [
        close_immediately,
        refuse,
        send_unknown_message,
        send_update_before_welcome,
        send_invalid_frame,
        refuse_after_welcome,
        skip_a_version,
        send_inconsistent_view_parts,
    ],
)
async def test_link_reconnects_after_every_kind_of_failure(
    fault: BusScript, socket_path: Path, member: RecordingMember, nursery: trio.Nursery
) -> None:
    faults_left = 3

    async def bus(frames: FrameStream) -> None:
        nonlocal faults_left
        assert await receive(frames) == hello(0)
        if faults_left:
            faults_left -= 1
            await fault(frames)
            return
        await frames.send(encode(NodeWelcome(view=NEWER)))
        await trio.sleep_forever()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        start(nursery, socket_path, member)
        while await member.views.receive() != NEWER:
            pass
        assert faults_left == 0
        nursery.cancel_scope.cancel()


async def test_repeated_refusal_is_logged_once(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    replies = iter([HelloRefused(reason="not a member")] * 3)

    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(next(replies, NodeWelcome(view=VIEW))))
        await trio.sleep_forever()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        start(nursery, socket_path, member)
        await member.views.receive()
        nursery.cancel_scope.cancel()
    assert caplog.text.count("the bus rejected this node: not a member") == 1


async def test_repeated_connection_failures_are_logged_once(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    attempts = 0
    enough = trio.Event()

    async def bus(frames: FrameStream) -> None:
        nonlocal attempts
        attempts += 1
        if attempts == 6:
            enough.set()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        start(nursery, socket_path, member)
        await enough.wait()
        nursery.cancel_scope.cancel()
    assert sum("waiting for the bus" in record.message for record in caplog.records) == 1


async def test_pubsub_messages_are_passed_to_the_pubsub_link(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery
) -> None:
    messages = [
        PeerDisconnected(node_id="b" * 40),
        SubscriptionBarrier(number=1),
        SubscriptionBarrierAck(number=1),
    ]
    pubsub = RecordingPubSub()

    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        for message in messages:
            await frames.send(encode(message))
        await frames.send(encode(UPDATE))
        await trio.sleep_forever()

    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        start(nursery, socket_path, member, pubsub)
        assert await member.views.receive() == VIEW
        assert await member.views.receive() == NEWER
        assert pubsub.received == messages
        nursery.cancel_scope.cancel()


async def test_slot_transfer_reports_progress_and_result_and_can_be_cancelled(
    socket_path: Path, member: RecordingMember, nursery: trio.Nursery
) -> None:
    transfer = Transfer(source="5" * 40, target="6" * 40, slots=(SlotRange(1, 2),))
    cancelled = trio.Event()

    async def bus(frames: FrameStream) -> None:
        await receive(frames)
        await frames.send(encode(NodeWelcome(view=VIEW)))
        while not isinstance(request := await receive(frames), TransferSlots):
            pass
        assert request.transfers == (transfer,)
        await frames.send(
            encode(TransferProgress(request_id=request.request_id, states=(TransferState(keys_sent=3),)))
        )
        await frames.send(encode(RequestDone(request_id=request.request_id, problem="no")))
        while not isinstance(second := await receive(frames), TransferSlots):
            pass
        await frames.send(encode(TransferProgress(request_id=second.request_id, states=())))
        while not isinstance(message := await receive(frames), CancelTransfer):
            pass
        assert message.request_id == second.request_id
        cancelled.set()

    seen: list[TransferProgress] = []
    with trio.fail_after(WAIT_TIMEOUT_S):
        await listen(socket_path, nursery, bus)
        link = start(nursery, socket_path, member)
        await member.views.receive()
        assert await link.transfer_slots((transfer,), seen.append) == "no"
        assert seen[0].states[0].keys_sent == 3
        with trio.CancelScope() as scope:
            await link.transfer_slots((transfer,), lambda _progress: scope.cancel())
        await cancelled.wait()
        nursery.cancel_scope.cancel()
