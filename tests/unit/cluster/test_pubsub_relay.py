"""Pub/sub messages between a host's nodes and its bus, over real sockets."""

from collections.abc import Sequence
from pathlib import Path

import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.test_pubsub_frames import batch

from pycluster.bus.pubsub.relay import RELAY_SOCKET_NAME, PubSubRelay
from pycluster.cluster.pubsub.frames import encode_hello
from pycluster.runtime.sockets.private_socket import listen_privately

LOCAL_NODE, REMOTE_NODE = "a" * 40, "b" * 40
HELLO = encode_hello("host")


class RelayHarness:
    """A relay with the listening socket of one local node, and a record of the messages forwarded to other
    hosts.
    """

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.sent: list[tuple[list[str], bytes]] = []
        self.has_sent = trio.Event()
        changes, self.link_changes = trio.open_memory_channel[bool](10)
        self.relay = PubSubRelay(
            directory, "host", {LOCAL_NODE: "node-1.sock"}.get, self.forward, changes.send_nowait
        )
        self.node = trio.SocketListener(
            trio.socket.from_stdlib_socket(listen_privately(directory / "node-1.sock"))
        )

    def forward(self, node_ids: Sequence[str], messages: bytes) -> None:
        self.sent.append((list(node_ids), messages))
        self.has_sent.set()

    async def received(self, length: int) -> tuple[trio.SocketStream, bytes]:
        """Accept the next link to the node; return it with its first `length` bytes."""
        stream, data = await self.node.accept(), b""
        while len(data) < length:
            data += await stream.receive_some(length - len(data))
        return stream, data


@pytest.fixture
def relay(tmp_path: Path) -> RelayHarness:
    return RelayHarness(tmp_path)


async def test_messages_for_remote_nodes_are_forwarded(relay: RelayHarness, nursery: trio.Nursery) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        await nursery.start(relay.relay.run)
        async with await trio.open_unix_socket(relay.directory / RELAY_SOCKET_NAME) as stream:
            await stream.send_all(HELLO + batch(f"{REMOTE_NODE} {LOCAL_NODE}".encode(), b"messages"))
            await relay.has_sent.wait()
        assert relay.sent == [([REMOTE_NODE, LOCAL_NODE], b"messages")]
        nursery.cancel_scope.cancel()


@pytest.mark.parametrize(
    ("frames", "has_gap"),
    [
        (b"", False),
        (batch(b"node", b"message"), True),
        (batch(b"node", b"message")[:-1], True),
        (batch(b"node", b"message") + batch(b"", b""), False),
    ],
    ids=["unused", "used", "truncated", "ended"],
)
async def test_used_link_without_an_end_frame_is_a_gap(
    relay: RelayHarness, nursery: trio.Nursery, frames: bytes, has_gap: bool
) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        await nursery.start(relay.relay.run)
        async with await trio.open_unix_socket(relay.directory / RELAY_SOCKET_NAME) as stream:
            await stream.send_all(HELLO + frames)
        assert [await relay.link_changes.receive() for _ in range(2)] == [False, has_gap]
        nursery.cancel_scope.cancel()


async def test_invalid_frame_closes_only_that_link(
    relay: RelayHarness, nursery: trio.Nursery, caplog: pytest.LogCaptureFixture
) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        await nursery.start(relay.relay.run)
        async with await trio.open_unix_socket(relay.directory / RELAY_SOCKET_NAME) as stream:
            await stream.send_all(b"PING\r\nPING\r\n")
            assert await stream.receive_some() == b""
        assert "node (unknown) closed: received an unexpected frame of kind 80" in caplog.text
        async with await trio.open_unix_socket(relay.directory / RELAY_SOCKET_NAME) as stream:
            await stream.send_all(HELLO + batch(REMOTE_NODE.encode(), b"x"))
            await relay.has_sent.wait()
        nursery.cancel_scope.cancel()


async def test_delivery_to_a_local_node_resumes_after_it_restarts(
    relay: RelayHarness, nursery: trio.Nursery
) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        await nursery.start(relay.relay.run)
        relay.relay.deliver([LOCAL_NODE, REMOTE_NODE], b"one")
        relay.relay.deliver([LOCAL_NODE], b"two")
        stream, data = await relay.received(len(HELLO) + 6)
        assert data == HELLO + b"onetwo"
        await stream.aclose()
        await trio.testing.wait_all_tasks_blocked()
        relay.relay.deliver([LOCAL_NODE], b"three")
        stream, data = await relay.received(len(HELLO) + 5)
        assert data == HELLO + b"three"
        await stream.aclose()
        nursery.cancel_scope.cancel()


async def test_message_after_the_shutdown_is_dropped(relay: RelayHarness) -> None:
    async with trio.open_nursery() as tasks:
        await tasks.start(relay.relay.run)
        tasks.cancel_scope.cancel()
    relay.relay.deliver([LOCAL_NODE], b"messages")
    await trio.testing.wait_all_tasks_blocked()
    assert not relay.node.socket.is_readable()
