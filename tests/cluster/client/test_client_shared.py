"""Multiplexed connections shared by tasks, and async clients shared by event loops and processes."""

from __future__ import annotations

import asyncio
import os
import threading
from typing import Any

import anyio
import pytest
from client_servers.scripted import ScriptedServer, reply_sequence, slots_reply
from support.waiting import wait_until

from pycluster.client import AsyncCluster
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.errors import (
    ConnectionLostError,
    DeadlineExceededError,
    NoAckError,
    UsageError,
    WrongTypeError,
)
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request

BACKENDS = pytest.mark.parametrize("backend", ["asyncio", "trio"])


def echo(command: list[bytes]) -> bytes:
    """Reply with the command's last argument."""
    return b"$%d\r\n%s\r\n" % (len(command[-1]), command[-1])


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

    monkeypatch.setattr(anyio, "getaddrinfo", None)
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

        monkeypatch.setattr(AsyncConnection, "open", open_late)
        assert await client.get("key") == b"key"
        assert client._executor.connections.multiplexers._multiplexers == {}

    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)


def reads(*keys: str) -> list[Request[Any]]:
    return [Request(("GET", key), key, Access.READ) for key in keys]


@BACKENDS
def test_run_each_sends_concurrently_and_returns_errors_in_order(backend: str) -> None:
    arrived = threading.Barrier(2, timeout=20)

    def rendezvous(command: list[bytes]) -> bytes:
        """Reply only after the other server has received its command too."""
        if command[-1] in (b"foo", b"bar"):
            arrived.wait()
        return b"-WRONGTYPE no\r\n" if command[-1] == b"odd" else echo(command)

    async def main() -> None:
        async with AsyncCluster(*one.address) as client:
            assert await client.run_each(reads("a", "b")) == [b"a", b"b"]  # connects to both
            results = await client.run_each(reads("foo", "odd", "bar"))
            assert [results[0], type(results[1]), results[2]] == [b"foo", WrongTypeError, b"bar"]

    with ScriptedServer(rendezvous) as one, ScriptedServer(rendezvous) as two:
        one.slots = two.slots = slots_reply(two.address, one.address)
        anyio.run(main, backend=backend)


@BACKENDS
def test_run_each_retries_redirected_and_lost_commands(backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*old.address) as client:
            assert await client.run_each(reads("{foo}", "foo")) == [b"{foo}", b"foo"]
            old.script = lambda command: b"-MOVED 12182 %s\r\n" % str(new.address).encode()
            assert await client.run_each(reads("{foo}1", "{foo}2")) == [b"{foo}1", b"{foo}2"]
            new.break_connections()
            assert await client.run_each(reads("{foo}3", "{foo}4")) == [b"{foo}3", b"{foo}4"]

    with ScriptedServer(echo) as old, ScriptedServer(echo) as new:
        old.slots = slots_reply(old.address)
        new.slots = slots_reply(new.address)
        anyio.run(main, backend=backend)


@BACKENDS
@pytest.mark.parametrize(
    ("first_reply", "expected"),
    [(None, ConnectionLostError), (b"-NOACK the write timed out\r\n", NoAckError)],
)
def test_run_each_reports_an_unknown_outcome_if_the_retry_of_a_write_is_rejected(
    backend: str, first_reply: bytes | None, expected: type[Exception]
) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=30) as client:
            assert await client.get("a") == b"a"
            server.script = reply_sequence(first_reply, b"-OOM no memory\r\n")
            (error,) = await client.run_each([Request(("SET", "k", "v"), "k", Access.IDEMPOTENT)])
            assert type(error) is expected
            assert "OOM" in str(error.__cause__)

    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)


@BACKENDS
def test_cancelled_run_each_does_not_misalign_later_replies(backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=30) as client:
            assert await client.get("a") == b"a"
            server.script = reply_sequence(b"")
            async with anyio.create_task_group() as group:
                group.start_soon(client.run_each, reads("b", "c", "d"))
                await anyio.to_thread.run_sync(wait_until, lambda: len(server.received) == 4, "the commands")
                group.cancel_scope.cancel()
            assert group.cancel_scope.cancelled_caught
            server.script = lambda command: echo([b"b"]) + echo([b"c"]) + echo([b"d"]) + echo(command)
            assert await client.get("e") == b"e"
            server.script = echo
            assert await client.run_each(reads("f", "g")) == [b"f", b"g"]

    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)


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
            assert kinds.count(DeadlineExceededError) == 1
            assert kinds.count(ConnectionLostError) == 49
            assert await client.incr("foo") == 2

    with (
        ScriptedServer(reply_sequence(b":2\r\n")) as new_primary,
        ScriptedServer(reply_sequence(b"$1\r\n1\r\n")) as unresponsive,
    ):
        new_primary.script = lambda command: b"$1\r\n2\r\n" if command[0] == b"GET" else b":2\r\n"
        new_primary.slots = unresponsive.slots = slots_reply(new_primary.address, unresponsive.address)
        anyio.run(main, backend=backend)


@BACKENDS
def test_client_is_reusable_by_successive_event_loops_and_forked_children(backend: str) -> None:
    client = AsyncCluster(*(server := ScriptedServer(echo)).address)

    async def get_both() -> None:
        assert await _gather(client.get("a"), client.get("b")) == [b"a", b"b"]

    with server:
        anyio.run(get_both, backend=backend)
        anyio.run(get_both, backend=backend)
        pid = os.fork()
        if pid == 0:
            try:
                anyio.run(get_both, backend=backend)
                os._exit(0)
            finally:
                os._exit(1)
        assert os.waitpid(pid, 0)[1] == 0
        anyio.run(get_both, backend=backend)


def test_fork_inside_an_event_loop_does_not_affect_the_parent_connections() -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address) as client:
            assert await client.get("a") == b"a"
            pid = os.fork()
            if pid == 0:
                os._exit(0)
            await anyio.to_thread.run_sync(os.waitpid, pid, 0)
            assert await client.get("b") == b"b"
            assert server.connections == 2

    with ScriptedServer(echo) as server:
        asyncio.run(main())


def test_using_a_client_from_two_running_event_loops_is_rejected() -> None:
    async def main() -> None:
        assert await client.get("a") == b"a"
        with pytest.raises(UsageError, match="another event loop"):
            await anyio.to_thread.run_sync(lambda: asyncio.run(_get_once(client)))

    with ScriptedServer(echo) as server:
        client = AsyncCluster(*server.address)
        asyncio.run(main())


async def _get_once(client: AsyncCluster[bytes]) -> None:
    await client.get("a")
