"""Multiplexed connections shared by tasks, and async clients shared by event loops and processes."""

import asyncio
import os
import threading
from typing import Any

import anyio
import pytest
from client_servers.scripted import ScriptedServer, echo, reply_sequence, slots_reply
from support.forks import FORKS
from support.waiting import wait_until

from pycluster.client import AsyncCluster
from pycluster.client.connections.async_calls import Call
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.errors import (
    ConnectionLostError,
    DeadlineExceededError,
)
from pycluster.client.protocol.resp import pack
from pycluster.runtime.clock import monotonic_ms

BACKENDS = pytest.mark.parametrize("backend", ["asyncio", "trio"])


async def _gather(*calls: Any) -> list[Any]:
    """Await the calls concurrently, and return their results or exceptions in order."""
    results: list[Any] = [None] * len(calls)

    async def record(index: int, call: Any) -> None:
        try:
            results[index] = await call
        except Exception as exc:
            results[index] = exc

    async with anyio.create_task_group() as group:
        for index, call in enumerate(calls):
            group.start_soon(record, index, call)
    return results


@BACKENDS
def test_many_tasks_share_one_connection_and_each_gets_its_own_reply(backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=60, connect_timeout_s=30) as client:
            for _ in range(5):
                keys = [f"key:{number}" for number in range(300)]
                assert await _gather(*map(client.get, keys)) == [key.encode() for key in keys]

    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)
        assert server.connections == 2  # the first one fetched the slot map


@BACKENDS
def test_ip_address_skips_dns_resolution(backend: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=60, connect_timeout_s=30) as client:
            assert await client.get("a") == b"a"

    monkeypatch.setattr("pycluster.client.connections.async_dialing.resolve", None)
    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)


@BACKENDS
def test_closing_while_connecting_leaks_no_connection(backend: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        client = await AsyncCluster(*server.address).connect()
        original = AsyncConnection.open

        async def open_late(*args: Any) -> AsyncConnection:
            connection = await original(*args)
            await client.aclose()
            return connection

        connections = client._executor._loops.current()
        monkeypatch.setattr(AsyncConnection, "open", open_late)
        assert await client.get("key") == b"key"
        assert connections.multiplexers._multiplexers == {}

    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)


@pytest.mark.extended
@pytest.mark.parametrize("is_awaited", [True, False])
def test_asyncio_commands_behind_a_full_send_buffer_time_out(is_awaited: bool) -> None:
    resumed = threading.Event()

    def hang(command: list[bytes]) -> bytes:
        resumed.wait()
        return b""

    def new_call(payload: bytes, limit_ms: int) -> Call:
        return Call(server.address, payload, False, True, monotonic_ms(), monotonic_ms() + 60_000, limit_ms)

    async def main() -> None:
        async with AsyncCluster(*server.address) as client:
            assert await client.get("a") == b"a"
            server.script = hang
            multiplexer = client._executor._loops.current().multiplexers.get(server.address, monotonic_ms())
            assert multiplexer is not None
            # The first payload is larger than the socket's buffers, so the second one stays in the queue.
            for payload in (pack(("GET", "a")) + pack(("GET", bytes(64 << 20))), pack(("GET", "a"))):
                multiplexer.submit(abandoned := new_call(payload, 60_000))
                multiplexer.cancel(abandoned)
            assert multiplexer._queue
            if is_awaited:
                with pytest.raises(DeadlineExceededError):
                    await asyncio.wait_for(multiplexer.request(new_call(pack(("GET", "b")), 10)), 20)
            else:
                multiplexer._timeout_ms = 10
                await asyncio.to_thread(wait_until, lambda: multiplexer.closed, "the connection to close")
                assert not multiplexer._queue

    with ScriptedServer(echo) as server:
        try:
            asyncio.run(main())
        finally:
            resumed.set()


@pytest.mark.gate_cases("asyncio")
@BACKENDS
def test_reads_move_to_the_new_primary_after_one_timeout(backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*unresponsive.address, timeout_s=5, connect_timeout_s=2) as client:
            assert await client.get("foo") == b"1"
            unresponsive.script, unresponsive.slots = reply_sequence(b""), b""
            new_primary.slots = slots_reply(new_primary.address)
            gets = [client.get("foo") for _ in range(50)]
            writes = [client.incr("foo") for _ in range(50)]
            results = await _gather(*gets, *writes)
            assert results[:50] == [b"2"] * 50
            kinds = [type(error) for error in results[50:]]
            # The first timeout closes the connection. If it is a read's, that read is retried.
            assert (timeouts := kinds.count(DeadlineExceededError)) <= 1
            assert kinds.count(ConnectionLostError) == 50 - timeouts
            assert await client.incr("foo") == 2

    with (
        ScriptedServer(reply_sequence(b":2\r\n")) as new_primary,
        ScriptedServer(reply_sequence(b"$1\r\n1\r\n")) as unresponsive,
    ):
        new_primary.script = lambda command: b"$1\r\n2\r\n" if command[0] == b"GET" else b":2\r\n"
        new_primary.slots = unresponsive.slots = slots_reply(new_primary.address, unresponsive.address)
        anyio.run(main, backend=backend)


@BACKENDS
@pytest.mark.parametrize("fork", FORKS)
def test_client_is_reusable_by_successive_event_loops_and_forked_children(fork, backend: str) -> None:
    client = AsyncCluster(*(server := ScriptedServer(echo)).address)

    async def get_both() -> None:
        assert await _gather(client.get("a"), client.get("b")) == [b"a", b"b"]

    with server:
        anyio.run(get_both, backend=backend)
        anyio.run(get_both, backend=backend)
        pid = fork()
        if pid == 0:
            try:
                anyio.run(get_both, backend=backend)
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(pid, 0)[1] == 0
        anyio.run(get_both, backend=backend)


@pytest.mark.parametrize("fork", FORKS)
def test_fork_inside_an_event_loop_does_not_affect_the_parent_connections(fork) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address) as client:
            assert await client.get("a") == b"a"
            pid = fork()
            if pid == 0:
                os._exit(0)
            await anyio.to_thread.run_sync(os.waitpid, pid, 0)
            assert await client.get("b") == b"b"
            assert server.connections == 2

    with ScriptedServer(echo) as server:
        asyncio.run(main())
