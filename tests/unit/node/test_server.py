"""Complete nodes on the real engine, with a real bus where needed: serving, losing the bus, and stopping."""

import json
import os
import signal
import socket
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, closing, suppress
from pathlib import Path

import attrs
import hiredis
import pytest
import trio
from differential.wire import encode
from support.ports import free_port
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.plans import CLUSTER_ID, node_id, plan
from unit.node.specs import node_spec

from pycluster.bus import process as bus
from pycluster.bus.spec import BusSpec
from pycluster.cluster.messages.incarnations import ReplicationStateUpdate
from pycluster.cluster.messages.local import decode
from pycluster.node._engine import EngineError, key_slot
from pycluster.node.member import process as member_server
from pycluster.node.member.process import serve_member
from pycluster.node.spec import NodeSpec
from pycluster.node.standalone.main import open_standalone
from pycluster.node.standalone.server import serve_standalone
from pycluster.node.standalone.spec import ListeningNode, StandaloneSpec
from pycluster.runtime.frames import FrameStream
from pycluster.runtime.sockets.client_sockets import remove_stale_sockets
from pycluster.shared_state.initial_state import create_state

HOST = "127.0.0.1"


class Client:
    """A minimal client that returns error replies as values."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self.stream = stream
        self._reader = hiredis.Reader()

    @classmethod
    async def connect(cls, port: int) -> Client:
        return cls(await trio.open_tcp_stream(HOST, port))

    async def send(self, *args: str) -> None:
        await self.stream.send_all(encode(arg.encode() for arg in args))

    async def receive(self) -> object:
        """Return the next reply; raise `EOFError` if the node has closed the connection."""
        while (reply := self._reader.gets()) is False:
            data = await self.stream.receive_some()
            if not data:
                raise EOFError
            self._reader.feed(data)
        return reply

    async def execute(self, *args: str) -> object:
        await self.send(*args)
        return await self.receive()


@pytest.fixture
def ports() -> list[int]:
    return [free_port() for _ in range(3)]


@pytest.fixture
def specs(tmp_path: Path, ports: list[int]) -> Iterator[list[NodeSpec]]:
    """Specs of the primaries 0 and 1, and of node 2, a replica of node 0."""
    yield [node_spec(index, tmp_path, port=port) for index, port in enumerate(ports)]
    remove_stale_sockets(tmp_path)


@pytest.fixture
def bus_spec(tmp_path: Path, ports: list[int]) -> BusSpec:
    first, second, *_ = plan(2, 0)
    replica = attrs.evolve(first, node_id=node_id(2), replica_of=node_id(0))
    nodes = [
        attrs.evolve(node, port=port) for node, port in zip((first, second, replica), ports, strict=True)
    ]
    create_state(tmp_path, CLUSTER_ID, nodes)
    return BusSpec(cluster_id=CLUSTER_ID, directory=tmp_path)


def standalone_node(settings: Mapping[str, str] | None = None) -> ListeningNode:
    """Open a standalone node on a free port."""
    return open_standalone(StandaloneSpec(settings=settings or {}, bind=HOST, port=0))


@asynccontextmanager
async def background() -> AsyncIterator[trio.Nursery]:
    """Yield a nursery that is cancelled at the end of the block. The block times out after
    `WAIT_TIMEOUT_S`.
    """
    async with trio.open_nursery() as nursery:
        with trio.fail_after(WAIT_TIMEOUT_S):
            yield nursery
        nursery.cancel_scope.cancel()


async def start_member(spec: NodeSpec, nursery: trio.Nursery) -> Client:
    """Start a member, and return a connection once it serves."""
    await nursery.start(serve_member, spec)
    client = await Client.connect(spec.port)
    while b"cluster_state:ok" not in await info(client):
        await trio.lowlevel.checkpoint()
    return client


async def info(client: Client) -> bytes:
    reply = await client.execute("CLUSTER", "INFO")
    assert isinstance(reply, bytes)
    return reply


def key_of(low: bool) -> str:
    """Return a key in the lower half of the slots (node 0) if `low`, otherwise in the upper half (node 1)."""
    return next(name for name in map(str, range(100)) if (key_slot(name.encode()) < 8192) is low)


async def test_member_without_a_view_returns_clusterdown_with_the_reason(specs: list[NodeSpec]) -> None:
    async with background() as nursery:
        await nursery.start(serve_member, specs[0])
        client = await Client.connect(specs[0].port)
        error = await client.execute("GET", "x")
        assert str(error).startswith("CLUSTERDOWN The cluster is down: this node has not received")
        assert b"cluster_state:fail" in await info(client)
        assert await client.execute("CLUSTER", "MYID") == node_id(0).encode()


async def test_cluster_change_waits_for_the_first_connection_to_the_bus(
    specs: list[NodeSpec], bus_spec: BusSpec
) -> None:
    async with background() as nursery:
        await nursery.start(serve_member, specs[0])
        client, other = await Client.connect(specs[0].port), await Client.connect(specs[0].port)
        await client.send("CLUSTER", "DELSLOTS", "0")
        assert b"cluster_state:fail" in await info(other)
        await nursery.start(bus.serve, bus_spec)
        assert await client.receive() == b"OK"
        assert b"cluster_slots_assigned:16383" in await info(client)


async def test_member_reports_its_settings_version_to_the_bus(
    specs: list[NodeSpec], bus_spec: BusSpec, monkeypatch: pytest.MonkeyPatch
) -> None:
    versions, send = set(), FrameStream.send

    async def record(frames: FrameStream, frame: dict[str, object]) -> None:
        if isinstance(message := decode(frame), ReplicationStateUpdate):
            versions.add(message.data.settings_version)
        await send(frames, frame)

    monkeypatch.setattr(FrameStream, "send", record)
    spec = attrs.evolve(specs[0], settings_version=3)
    async with background() as nursery:
        await nursery.start(bus.serve, bus_spec)
        await start_member(spec, nursery)
        async with await trio.open_unix_socket(bus_spec.directory / f"conf-{spec.port}.sock") as stream:
            await stream.send_all(json.dumps({"settings": spec.settings, "version": 8, "stale": []}).encode())
        while 8 not in versions:
            await trio.lowlevel.checkpoint()
    assert versions == {3, 8}


async def test_members_serve_their_slots_and_redirect_other_keys(
    specs: list[NodeSpec], bus_spec: BusSpec
) -> None:
    async with background() as nursery:
        await nursery.start(bus.serve, bus_spec)
        first, second, replica = [await start_member(spec, nursery) for spec in specs]
        low, high = key_of(low=True), key_of(low=False)
        assert await first.execute("SET", low, "1") == b"OK"
        assert await second.execute("SET", high, "2") == b"OK"
        moved = await second.execute("GET", low)
        assert str(moved) == f"MOVED {key_slot(low.encode())} {HOST}:{specs[0].port}"
        assert str(await replica.execute("GET", low)) == str(moved)
        assert await replica.execute("READONLY") == b"OK"
        # The replica gets the key asynchronously from node 0.
        while await replica.execute("GET", low) != b"1":
            await trio.lowlevel.checkpoint()
        assert str(await replica.execute("SET", low, "3")) == str(moved)


async def test_member_keeps_serving_while_the_bus_is_down(specs: list[NodeSpec], bus_spec: BusSpec) -> None:
    async with background() as nursery:
        async with background() as buses:
            await buses.start(bus.serve, bus_spec)
            client = await start_member(specs[0], nursery)
        assert await client.execute("SET", key_of(low=True), "1") == b"OK"
        assert b"cluster_state:ok" in await info(client)
        await nursery.start(bus.serve, bus_spec)
        await start_member(specs[1], nursery)
        while b"master - 0" not in str(await client.execute("CLUSTER", "NODES")).encode():
            await trio.lowlevel.checkpoint()


async def test_shutdown_replies_to_earlier_commands_and_closes_connections(specs: list[NodeSpec]) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        async with trio.open_nursery() as nursery:
            port = await nursery.start(serve_standalone, standalone_node())
            client, other = await Client.connect(port), await Client.connect(port)
            assert await other.execute("PING") == b"PONG"
            for number in range(100):
                await client.send("SET", f"key-{number}", "value")
            await client.send("SHUTDOWN", "NOSAVE")
            assert [await client.receive() for _ in range(100)] == [b"OK"] * 100
            for connection in (client, other):
                with pytest.raises(EOFError):
                    await connection.receive()
    with pytest.raises(OSError, match="failed"):
        await Client.connect(port)


@pytest.mark.parametrize("signum", [signal.SIGTERM, signal.SIGINT])
async def test_a_signal_stops_a_node_gracefully(signum: signal.Signals) -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        async with trio.open_nursery() as nursery:
            port = await nursery.start(serve_standalone, standalone_node())
            client = await Client.connect(port)
            assert await client.execute("PING") == b"PONG"
            await client.send("SET", "a", "1")
            os.kill(os.getpid(), signum)
            assert await client.receive() == b"OK"
            with pytest.raises(EOFError):
                await client.receive()


async def test_flooding_client_does_not_delay_the_shutdown() -> None:
    with trio.fail_after(WAIT_TIMEOUT_S):
        async with trio.open_nursery() as nursery:
            port = await nursery.start(serve_standalone, standalone_node())
            client = await Client.connect(port)

            async def flood() -> None:
                with suppress(trio.BrokenResourceError):
                    while True:
                        await client.stream.send_all(encode([b"PING"]) * 1000)

            async def read() -> None:
                with suppress(EOFError, trio.BrokenResourceError):
                    while True:
                        await client.receive()

            nursery.start_soon(flood)
            nursery.start_soon(read)
            assert await (await Client.connect(port)).execute("PING") == b"PONG"
            os.kill(os.getpid(), signal.SIGTERM)


async def test_standalone_node_has_cluster_support_disabled() -> None:
    async with background() as nursery:
        port = await nursery.start(serve_standalone, standalone_node())
        client = await Client.connect(port)
        error = await client.execute("CLUSTER", "SLOTS")
        assert str(error) == "ERR This instance has cluster support disabled"


def test_standalone_node_with_an_unknown_setting_does_not_start() -> None:
    with pytest.raises(EngineError, match="no-such-option"):
        standalone_node({"no-such-option": "1"})


def test_member_startup_failure_prints_one_line(
    specs: list[NodeSpec], capsys: pytest.CaptureFixture[str]
) -> None:
    with closing(socket.socket()) as other:
        other.bind((HOST, specs[0].port))
        other.listen()
        with pytest.raises(SystemExit, match="1"):
            member_server.run_member(specs[0])
    errors = capsys.readouterr().err
    assert errors.count("\n") == 1
    assert "in use" in errors
