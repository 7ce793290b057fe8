"""Timeouts and retries when servers are unresponsive or unreachable."""

import contextlib
import errno
import os
import signal
import threading
import time
from functools import partial
from typing import Any

import pytest
from client_servers import shells
from client_servers.scripted import HOST, ScriptedServer, reply_sequence, slots_reply
from support.ports import free_port
from support.waiting import attempts_until_timeout, wait_until

from pycluster.client import Address, Cluster
from pycluster.client.errors import (
    ClusterDownError,
    ClusterError,
    ConnectionFailedError,
    DeadlineExceededError,
    NoNodeReachableError,
)

SHORT_S = 0.3
LONG_S = 5
"""Long enough for a prompt result on a loaded machine, but shorter than the client's default timeouts in
these tests.
"""


@pytest.mark.parametrize("is_pipelined", [False, True])
def test_periodic_signals_do_not_postpone_the_deadline(is_pipelined: bool) -> None:
    has_timed_out = threading.Event()

    def interrupt() -> None:
        for _ in range(100_000):
            if has_timed_out.wait(0.000_3):
                return
            signal.pthread_kill(threading.main_thread().ident or 0, signal.SIGUSR1)

    interrupter = threading.Thread(target=interrupt)
    with ScriptedServer(reply_sequence(b":1\r\n")) as server, Cluster(*server.address) as client:
        assert client.incr("k") == 1
        server.script = reply_sequence(b"")
        execute = (
            client.pipeline().incr("k").execute if is_pipelined else partial(client.execute, "INCR", "k")
        )
        handler = signal.signal(signal.SIGUSR1, lambda *_: None)
        interrupter.start()
        try:
            with pytest.raises(ClusterError, match="timed out"):
                execute(timeout_s=1.2)
            assert interrupter.is_alive()
        finally:
            has_timed_out.set()
            interrupter.join()
            signal.signal(signal.SIGUSR1, handler)


def test_unresponsive_server_times_out_at_the_deadline(shell: str) -> None:
    async def connect_then_hang(client: Any) -> None:
        """Connect, then stop replying. Connecting may take longer than the short command timeout."""
        server.script = reply_sequence(b":1\r\n")
        assert await client.incr("k") == 1
        server.script = reply_sequence(b"")

    async def scenario(client: Any) -> None:
        await connect_then_hang(client)
        start_s = time.monotonic()
        with pytest.raises(DeadlineExceededError) as caught:
            await client.execute("INCR", "k", timeout_s=SHORT_S)
        # Deadlines have millisecond resolution.
        assert SHORT_S - 0.001 <= time.monotonic() - start_s < LONG_S
        assert caught.value.maybe_executed
        # A pipeline may use another connection than a single command, and must not have to open it.
        server.script = reply_sequence(b":1\r\n")
        async with client.pipeline() as pipe:
            pipe.incr("k")
            pipe.incr("k")
            assert await pipe.execute() == [1, 1]
        server.script = reply_sequence(b"")
        async with client.pipeline(raise_on_error=False) as pipe:
            pipe.incr("k")
            pipe.get("k")
            assert [type(one) for one in await pipe.execute(timeout_s=0.05)] == [DeadlineExceededError] * 2

    with ScriptedServer(reply_sequence(b"")) as server:
        shells.run(shell, scenario, server.address)


def test_timeout_triggers_a_slot_map_refresh_from_other_nodes(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.incr("foo") == 1  # foo hashes to the upper half of the slots
        hung.script, hung.slots = reply_sequence(b""), b""
        hung.handshake_replies = dict.fromkeys(hung.handshake_replies, b"")
        with pytest.raises(DeadlineExceededError):
            await client.execute("INCR", "foo", timeout_s=SHORT_S)
        new_primary.slots = slots_reply(new_primary.address)
        assert await client.incr("foo") == 2
        # The server's thread may record the timed-out INCR at any time, so only INCRBY is counted.
        assert hung.count(b"INCRBY", b"foo", b"1") == 1
        assert client.primaries == (new_primary.address,)

    with (
        ScriptedServer(reply_sequence(b":2\r\n")) as new_primary,
        ScriptedServer(reply_sequence(b":1\r\n")) as hung,
    ):
        new_primary.slots = hung.slots = slots_reply(new_primary.address, hung.address)
        shells.run(shell, scenario, hung.address)


@pytest.mark.gate_cases("blocking", "asyncio")
def test_connect_timeout_leaves_time_to_discover_the_new_primary(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.incr("foo") == 1
        hung.script, hung.slots = reply_sequence(b""), b""
        hung.handshake_replies = dict.fromkeys(hung.handshake_replies, b"")
        with pytest.raises(DeadlineExceededError):
            await client.execute("INCR", "foo", timeout_s=SHORT_S)

        # The slot map still lists the hung node. Connecting to it times out early enough for another refresh.
        queries_before = new_primary.slots_queries

        def fail_over_after_refresh() -> None:
            wait_until(lambda: new_primary.slots_queries > queries_before, "a slot map refresh")
            new_primary.slots = slots_reply(new_primary.address)

        thread = threading.Thread(target=fail_over_after_refresh)
        thread.start()
        assert await client.incr("foo") == 2
        thread.join()

    with (
        ScriptedServer(reply_sequence(b":2\r\n")) as new_primary,
        ScriptedServer(reply_sequence(b":1\r\n")) as hung,
    ):
        new_primary.slots = hung.slots = slots_reply(new_primary.address, hung.address)
        shells.run(shell, scenario, hung.address, connect_timeout_s=1)


def test_trickling_reply_does_not_extend_the_deadline(shell: str) -> None:
    async def scenario(client: Any) -> None:
        await client.connect()
        start_s = time.monotonic()
        with pytest.raises(DeadlineExceededError):
            await client.execute("GET", "k", timeout_s=SHORT_S)
        assert time.monotonic() - start_s < LONG_S

    done = threading.Event()

    def drip() -> None:
        with contextlib.suppress(OSError):  # the client disconnects
            while not done.wait(0.02):
                server.push(b"x")

    def begin(_: list[bytes]) -> bytes:
        threading.Thread(target=drip, daemon=True).start()
        return b"$100000\r\n"

    with ScriptedServer(begin) as server:
        shells.run(shell, scenario, server.address)
        done.set()


def test_clusterdown_is_retried_until_the_deadline(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.incr("k") == 1
        server.script = reply_sequence(b"-CLUSTERDOWN The cluster is down\r\n")
        for _ in attempts_until_timeout("a CLUSTERDOWN error before the deadline"):
            with pytest.raises((ClusterDownError, DeadlineExceededError, ConnectionFailedError)) as caught:
                await client.execute("INCR", "k", timeout_s=SHORT_S)
            # On a loaded machine, the deadline may expire while a retry or a reconnect is in flight.
            if isinstance(caught.value, ClusterDownError):
                break
        assert caught.value.__notes__

    with ScriptedServer(reply_sequence(*[b"-CLUSTERDOWN The cluster is down\r\n"] * 4, b":1\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_unresponsive_seed_is_skipped(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.get("k") == b"v"

    with (
        ScriptedServer(reply_sequence(b"$1\r\nv\r\n")) as server,
        ScriptedServer(reply_sequence(b"")) as hung,
    ):
        hung.handshake_replies = dict.fromkeys(hung.handshake_replies, b"")
        seeds = [(HOST, free_port()), server.address]
        shells.run(shell, scenario, hung.address, seeds=seeds, connect_timeout_s=1)


def test_first_command_fails_fast_with_the_cause_if_no_node_is_reachable(shell: str) -> None:
    async def scenario(client: Any) -> None:
        start_s = time.monotonic()
        with pytest.raises(NoNodeReachableError) as caught:
            await client.get("k")
        assert time.monotonic() - start_s < LONG_S
        ((address, cause),) = caught.value.causes
        assert address == closed_address
        assert isinstance(cause, ConnectionFailedError)
        assert cause.reason == os.strerror(errno.ECONNREFUSED)

    closed_address = (HOST, free_port())
    shells.run(shell, scenario, closed_address)


def test_unresolvable_hostname_raises_no_node_reachable(shell: str) -> None:
    async def scenario(client: Any) -> None:
        with pytest.raises(NoNodeReachableError, match="nowhere"):
            await client.get("k")

    shells.run(shell, scenario, ("nowhere.invalid", 7000))


def test_unreachable_node_triggers_a_slot_map_refresh(shell: str) -> None:
    async def scenario(client: Any) -> None:
        await client.connect()
        assert client.primaries == (unreachable,)
        server.slots = slots_reply(server.address)
        assert await client.incr("foo") == 1
        assert client.primaries == (server.address,)

    unreachable = Address(HOST, free_port())
    with ScriptedServer(reply_sequence(b":1\r\n")) as server:
        server.slots = slots_reply(unreachable)
        shells.run(shell, scenario, server.address)


def test_dedicated_connection_never_returns_the_reply_to_a_timed_out_command(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with await client.dedicated() as connection:
            with pytest.raises(DeadlineExceededError):
                await connection.execute("GET", "first", timeout_s=0.01)
            with pytest.raises(ConnectionFailedError):
                await connection.execute("GET", "second")

    with ScriptedServer(reply_sequence(b"", b"+of first\r\n+of second\r\n")) as server:
        shells.run(shell, scenario, server.address)
