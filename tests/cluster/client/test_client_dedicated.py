"""Dedicated connections, which belong to a single caller."""

import threading
from typing import Any

import pytest
from client_servers import shells
from client_servers.scripted import ScriptedServer
from support.waiting import wait_until

from pycluster.client.errors import (
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    ResponseError,
)


@pytest.mark.parametrize("protocol", [2, 3])
def test_push_messages_interleaved_with_replies_are_not_lost(
    shell: str, address: tuple[str, int], protocol: int
) -> None:
    async def scenario(client: Any) -> None:
        async with await client.dedicated(key="{dedicated}") as connection:
            assert connection.protocol == protocol
            await connection.send("SSUBSCRIBE", "{dedicated}")
            assert (await connection.next_push(5))[0] == b"ssubscribe"
            assert await client.execute("SPUBLISH", "{dedicated}", "one") == 1
            if protocol == 3:
                assert await connection.execute("ECHO", "x") == b"x"
            assert await connection.next_push(5) == [b"smessage", b"{dedicated}", b"one"]
            assert await connection.next_push(0.01) is None

    shells.run(shell, scenario, address, protocol=protocol)


def test_client_tracking_invalidations_are_received(shell: str, valkey_cluster: Any) -> None:
    async def scenario(client: Any) -> None:
        async with await client.dedicated(key="tracked") as connection:
            await connection.execute("CLIENT", "TRACKING", "ON")
            await connection.execute("GET", "tracked")
            await client.set("tracked", "new")
            assert await connection.next_push(5) == [b"invalidate", [b"tracked"]]

    shells.run(shell, scenario, valkey_cluster.address)


def test_dedicated_connection_keeps_its_session_state(shell: str, address: tuple[str, int]) -> None:
    async def scenario(client: Any) -> None:
        async with await client.dedicated(key="own") as connection:
            commands = [("MULTI",), ("SET", "own", 1), ("INCR", "own"), ("EXEC",)]
            assert (await connection.execute_many(commands))[-1] == [b"OK", 2]
            with pytest.raises(ResponseError, match="EXEC without MULTI"):
                await connection.execute("EXEC")
        with pytest.raises(ConnectionFailedError):
            await client.dedicated(node=("127.0.0.1", 1))

    shells.run(shell, scenario, address)


@pytest.mark.gate_cases("blocking")
def test_partially_sent_batch_is_reported_as_maybe_executed(
    shell: str,
) -> None:
    async def scenario(client: Any) -> None:
        commands = [("INCR", "k"), ("SET", "k", bytes(50_000_000))]
        async with await client.dedicated() as connection:
            with pytest.raises(ConnectionLostError):
                await connection.execute_many(commands)
        server.script = stop_reading
        async with await client.dedicated() as connection:
            with pytest.raises(DeadlineExceededError) as caught:
                # The timeout includes the encoding of the large value.
                await connection.execute_many(commands, timeout_s=3)
            assert caught.value.maybe_executed
            done.set()

    def stop_reading(_: Any) -> None:
        done.wait(60)

    done = threading.Event()
    with ScriptedServer(lambda _: None) as server:
        shells.run(shell, scenario, server.address)
        wait_until(lambda: server.count(b"INCR", b"k") == 2, "the second INCR to arrive")
