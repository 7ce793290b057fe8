"""Cancels tasks at arbitrary points. Other tasks must get their own replies, and no connection may be
dropped.
"""

import contextlib
from typing import Any

import anyio
import anyio.lowlevel
import hiredis
import pytest
from anyio.abc import SocketStream
from client_servers.scripted import HANDSHAKE_REPLIES, HOST, slots_reply
from hypothesis import given, settings
from hypothesis import strategies as st

from pycluster.client import Address, AsyncCluster
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request

actions = st.lists(
    st.one_of(
        st.tuples(st.sampled_from(["command", "pipeline", "each", "mget"]), st.integers(1, 4)),
        st.tuples(st.just("cancel"), st.integers(1, 9)),
        st.tuples(st.just("answer"), st.integers(1, 40)),
        st.tuples(st.just("turns"), st.integers(1, 6)),
    ),
    max_size=25,
)


class EchoServer:
    """A server on the test's event loop that echoes keys, and sends reply bytes only when the test says
    so.
    """

    def __init__(self, port: int) -> None:
        self.handshake_replies = {**HANDSHAKE_REPLIES, b"CLUSTER": slots_reply(Address(HOST, port))}
        self.pending: dict[SocketStream, bytes] = {}

    async def serve(self, stream: SocketStream) -> None:
        self.pending[stream] = b""
        reader = hiredis.Reader()
        with contextlib.suppress(anyio.EndOfStream, anyio.BrokenResourceError):
            while True:
                reader.feed(await stream.receive())
                while (command := reader.gets()) is not False:
                    if reply := self.handshake_replies.get(command[0]):
                        await stream.send(reply)
                        continue
                    keys = [b"$%d\r\n%s\r\n" % (len(key), key) for key in command[1:]]
                    self.pending[stream] += (
                        b"*%d\r\n" % len(keys) if command[0] == b"MGET" else b""
                    ) + b"".join(keys)

    async def send_pending(self, count: int) -> None:
        """Send up to `count` pending bytes on each connection."""
        for stream in tuple(self.pending):
            chunk, self.pending[stream] = self.pending[stream][:count], self.pending[stream][count:]
            if chunk:
                await stream.send(chunk)


async def read_keys(client: AsyncCluster[bytes], kind: str, keys: list[str]) -> list[Any]:
    if kind == "command":
        return [await client.get(key) for key in keys]
    if kind == "each":
        return await client.run_each([Request(("GET", key), key, Access.READ) for key in keys])
    if kind == "mget":
        return await client.mget(keys)
    pipeline = client.pipeline()
    for key in keys:
        pipeline.get(key)
    return await pipeline.execute()


async def run_actions(todo: list[tuple[str, int]]) -> None:
    """Perform the actions, then send all pending replies and check the results."""
    listener = await anyio.create_tcp_listener(local_host=HOST)
    server = EchoServer(port := listener.extra(anyio.abc.SocketAttribute.local_port))
    scopes: list[anyio.CancelScope] = []
    unfinished: set[anyio.CancelScope] = set()
    mismatches: list[Any] = []

    async def work(kind: str, keys: list[str], scope: anyio.CancelScope) -> None:
        with scope:
            results = await read_keys(client, kind, keys)
            if results != [key.encode() for key in keys]:
                mismatches.append((kind, keys, results))
        unfinished.remove(scope)

    def begin(kind: str, count: int) -> None:
        scopes.append(scope := anyio.CancelScope())
        unfinished.add(scope)
        tasks.start_soon(work, kind, [f"{len(scopes)}-{number}" for number in range(count)], scope)

    async def finish() -> None:
        while unfinished:
            await anyio.lowlevel.checkpoint()
            await server.send_pending(1_000)

    async with anyio.create_task_group() as tasks:
        tasks.start_soon(listener.serve, server.serve)
        async with AsyncCluster(HOST, port, timeout_s=60, connect_timeout_s=30) as client:
            begin("command", 1)
            begin("pipeline", 1)
            await finish()
            connections = len(server.pending)
            for kind, count in todo:
                if kind == "cancel":
                    scopes[-min(count, len(scopes))].cancel()
                elif kind == "answer":
                    await server.send_pending(count)
                elif kind == "turns":
                    for _ in range(count):
                        await anyio.lowlevel.checkpoint()
                else:
                    begin(kind, count)
            begin("command", 1)
            begin("pipeline", 1)
            await finish()
            assert mismatches == []
            assert len(server.pending) == connections
        tasks.cancel_scope.cancel()


@pytest.mark.extended
@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@settings(max_examples=40)
@given(todo=actions)
def test_cancelling_any_task_does_not_misalign_the_replies_of_other_tasks(
    backend: str, todo: list[tuple[str, int]]
) -> None:
    anyio.run(run_actions, todo, backend=backend)
