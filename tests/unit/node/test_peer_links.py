"""Pub/sub links to other nodes: when they are opened and reopened."""

import random
import socket
import stat
from pathlib import Path

import pytest
import trio
import trio.testing
from support.waiting import WAIT_TIMEOUT_S
from unit.node.fake_engine import EngineStandIn

from pycluster.node.member import peer_links
from pycluster.node.member.peer_links import PeerLinks, link_path
from pycluster.runtime.sockets.private_socket import listen_privately
from pycluster.supervisor.directory.layout import ClusterDirectory

OTHER = "b" * 40
NAME = "node-2.sock"


class RecordingEngine(EngineStandIn):
    """A fake engine that records attached links and forgotten peers."""

    def __init__(self) -> None:
        self.closed: list[tuple[str, bool, str]] = []
        self.outgoing: list[str] = []
        self.connected_at_s: list[float] = []
        self.incoming_count = 0
        self.forgotten: list[str] = []
        self.last_on_link: set[str] = set()
        """Nodes that are the last subscribers on their link, so that forgetting them closes it."""

    def take_closed_links(self) -> list[tuple[str, bool, str]]:
        closed, self.closed = self.closed, []
        return closed

    def attach_outgoing_link(self, fd: int, link: str) -> None:
        assert fd >= 0
        self.outgoing.append(link)
        self.connected_at_s.append(trio.current_time())

    def attach_incoming_link(self, fd: int) -> None:
        assert fd >= 0
        self.incoming_count += 1

    def forget_peer(self, node_id: str) -> bool:
        self.forgotten.append(node_id)
        return node_id in self.last_on_link


@pytest.fixture
def engine() -> RecordingEngine:
    return RecordingEngine()


@pytest.fixture
def links(engine: RecordingEngine, tmp_path: Path) -> PeerLinks:
    return PeerLinks(engine, tmp_path / "node-1.sock", random.Random(1))


@pytest.fixture
def other(tmp_path: Path) -> socket.socket:
    return listen_privately(tmp_path / NAME)


async def test_link_is_opened_once_and_only_on_demand(
    engine: RecordingEngine, links: PeerLinks, other: socket.socket
) -> None:
    links.add_node(OTHER, NAME)
    assert engine.outgoing == []
    links.ensure_link(OTHER)
    links.ensure_link(OTHER)
    assert engine.outgoing == [NAME]
    links.forget(OTHER)
    assert engine.forgotten == [OTHER]
    other.close()


async def test_nodes_behind_one_socket_share_a_reference_counted_link(
    engine: RecordingEngine, links: PeerLinks, other: socket.socket
) -> None:
    for node_id in "abc":
        links.add_node(node_id, NAME)
    links.ensure_link("a")
    links.ensure_link("b")
    links.forget("a")
    assert engine.outgoing == [NAME]
    engine.last_on_link = {"b"}
    links.forget("b")
    links.ensure_link("c")
    assert engine.outgoing == [NAME, NAME]
    other.close()


async def test_closed_link_is_reopened_with_exponential_backoff(
    engine: RecordingEngine,
    links: PeerLinks,
    other: socket.socket,
    nursery: trio.Nursery,
    autojump_clock: trio.testing.MockClock,
) -> None:
    links.add_node(OTHER, NAME)
    links.ensure_link(OTHER)
    nursery.start_soon(links.run)
    delays_s = []
    for _ in range(10):
        engine.closed = [(NAME, True, "the send queue is full")]
        links.handle_closed_links()
        closed_at_s = trio.current_time()
        await trio.sleep(2)
        delays_s.append(engine.connected_at_s[-1] - closed_at_s)
    assert 0 < delays_s[0] <= 0.01
    assert 0.5 <= delays_s[-1] <= 1
    assert len(engine.outgoing) == 11
    # A link that was stable for a while is reopened immediately.
    await trio.sleep(peer_links.STABLE_LINK_MS / 1_000 + 1)
    engine.closed = [(NAME, True, "the peer closed the link")]
    links.handle_closed_links()
    await trio.sleep(0.02)
    assert len(engine.outgoing) == 12
    other.close()
    nursery.cancel_scope.cancel()


async def test_unreachable_node_is_retried_while_the_bus_lists_it(
    engine: RecordingEngine,
    links: PeerLinks,
    tmp_path: Path,
    nursery: trio.Nursery,
    autojump_clock: trio.testing.MockClock,
    caplog: pytest.LogCaptureFixture,
) -> None:
    links.add_node(OTHER, NAME)
    links.ensure_link(OTHER)
    nursery.start_soon(links.run)
    await trio.sleep(10)
    assert engine.outgoing == []
    assert caplog.text.count("cannot connect") == 1
    with listen_privately(tmp_path / NAME):
        await trio.sleep(2)
        assert engine.outgoing == [NAME]
    # The bus connection is lost, and then the node goes away.
    links.handle_bus_lost()
    engine.closed = [(NAME, True, "the peer closed the link")]
    links.handle_closed_links()
    await trio.sleep(2)
    assert engine.forgotten == [OTHER]
    nursery.cancel_scope.cancel()


async def test_link_socket_is_private_and_hands_connections_to_the_engine(
    engine: RecordingEngine, links: PeerLinks, tmp_path: Path, nursery: trio.Nursery
) -> None:
    path = tmp_path / links.name
    assert stat.S_IMODE(path.stat().st_mode) == 0o600
    with trio.fail_after(WAIT_TIMEOUT_S):
        nursery.start_soon(links.run)
        async with await trio.open_unix_socket(path) as stream:
            # Python closes its descriptor once it has passed the connection to the engine.
            assert await stream.receive_some() == b""
        assert engine.incoming_count == 1
        nursery.cancel_scope.cancel()
    while path.exists():
        await trio.lowlevel.checkpoint()


def test_close_reason_from_the_engine_is_logged(
    engine: RecordingEngine, links: PeerLinks, caplog: pytest.LogCaptureFixture
) -> None:
    engine.closed = [(OTHER, False, ""), (OTHER, False, "duplicate hello"), ("", False, "nonsense")]
    links.handle_closed_links()
    assert [record.message for record in caplog.records] == [
        f"pub/sub link from {OTHER} closed: duplicate hello",
        "pub/sub link from (unknown) closed: nonsense",
    ]


def test_link_socket_path_is_no_longer_than_the_supervisor_socket_path(tmp_path: Path) -> None:
    supervisor = ClusterDirectory(tmp_path).control_socket
    assert len(str(link_path(tmp_path, 65_535))) <= len(str(supervisor))
