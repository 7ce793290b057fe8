"""`run_each` of the async client, with which a cache reads a value and its tags."""

import threading
import time
from functools import partial
from typing import Any

import anyio
import pytest
import trio
from client_servers.scripted import ScriptedServer, echo, reply_sequence, slots_reply
from support.waiting import wait_until

from pycluster.client import AsyncCluster
from pycluster.client.errors import (
    ConnectionLostError,
    DeadlineExceededError,
    NoAckError,
    WrongTypeError,
)
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.tokens import SUPPORT_QUERY
from pycluster.client.routing.circuit_breaker import RetryBudget

BACKENDS = pytest.mark.parametrize("backend", ["asyncio", "trio"])


def reads(*keys: str) -> list[Request[Any]]:
    return [Request(("GET", key), key, Access.READ) for key in keys]


@BACKENDS
@pytest.mark.parametrize("connected", [[], ["a"], ["a", "b"]], ids=["no node", "one node", "both nodes"])
def test_run_each_sends_concurrently_and_returns_errors_in_order(backend: str, connected: list[str]) -> None:
    arrived = threading.Barrier(2, timeout=20)

    def rendezvous(command: list[bytes]) -> bytes:
        """Reply only after the other server has received its command too."""
        if command[-1] in (b"foo", b"bar"):
            arrived.wait()
        return b"-WRONGTYPE no\r\n" if command[-1] == b"odd" else echo(command)

    async def main() -> None:
        async with AsyncCluster(*one.address) as client:
            for key in connected:
                assert await client.get(key) == key.encode()
            results = await client.run_each(reads("foo", "odd", "bar"))
            assert [results[0], type(results[1]), results[2]] == [b"foo", WrongTypeError, b"bar"]
            multiplexers = client._executor._loops.current().multiplexers
            assert all(multiplexers.get(server.address, 0) for server in (one, two))

    with ScriptedServer(rendezvous) as one, ScriptedServer(rendezvous) as two:
        one.slots = two.slots = slots_reply(two.address, one.address)
        anyio.run(main, backend=backend)


@BACKENDS
def test_run_each_retries_concurrently(backend: str) -> None:
    arrived = threading.Barrier(2, timeout=20)

    def reject_once(server: ScriptedServer, command: list[bytes]) -> bytes:
        if server.count(*command) == 1:
            return b"-TRYAGAIN later\r\n"
        arrived.wait()
        return echo(command)

    async def main() -> None:
        async with AsyncCluster(*one.address) as client:
            assert await client.run_each(reads("a", "b")) == [b"a", b"b"]
            one.script, two.script = partial(reject_once, one), partial(reject_once, two)
            assert await client.run_each(reads("foo", "bar")) == [b"foo", b"bar"]

    with ScriptedServer(echo) as one, ScriptedServer(echo) as two:
        one.slots = two.slots = slots_reply(two.address, one.address)
        anyio.run(main, backend=backend)


def test_trio_task_gets_a_reply_that_arrived_while_it_waited_for_a_hung_node() -> None:
    async def main() -> None:
        async with AsyncCluster(*healthy.address) as client:
            assert await client.run_each(reads("a", "b")) == [b"a", b"b"]
            hung.script = reply_sequence(b"")
            results = await client.run_each(reads("foo", "bar"), RetryBudget(500, 0))
            assert [results[0], type(results[1])] == [b"foo", DeadlineExceededError]

    with ScriptedServer(echo) as healthy, ScriptedServer(echo) as hung:
        healthy.slots = hung.slots = slots_reply(hung.address, healthy.address)
        trio.run(main)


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
            # Like a single command, a write without a token is not retried after NOACK.
            assert ("OOM" in str(error.__cause__)) == (type(error) is not NoAckError)

    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)


@BACKENDS
@pytest.mark.parametrize(("name", "access"), [("UNLINK", Access.WRITE), ("SET", Access.IDEMPOTENT)])
def test_run_each_retries_a_write_with_its_idempotency_token(backend: str, name: str, access: Access) -> None:
    writes: list[list[bytes]] = []

    def lose_first_write_reply(command: list[bytes]) -> bytes | None:
        if command == [arg.encode() for arg in SUPPORT_QUERY]:
            return b"*2\r\n:%d\r\n:600000\r\n" % (time.time() * 1_000)
        if command[-1] != b"k":
            return echo(command)
        writes.append(command)
        return None if len(writes) == 1 else b":1\r\n"

    async def main() -> None:
        async with AsyncCluster(*server.address) as client:
            assert await client.get("a") == b"a"
            assert await client.run_each([Request((name, "k"), "k", access)]) == [1]

    with ScriptedServer(lose_first_write_reply) as server:
        del server.handshake_replies[b"ONCE"]
        anyio.run(main, backend=backend)
    first, retry = writes
    assert first[0] == b"ONCE"
    assert retry[:3] == first[:3]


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
