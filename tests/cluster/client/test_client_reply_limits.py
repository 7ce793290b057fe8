"""Endless or oversized replies raise a client error on every kind of connection."""

import time
from collections.abc import Callable, Iterator
from itertools import chain, repeat
from typing import Any

import pytest
from client_servers import shells
from client_servers.scripted import ScriptedServer

from pycluster.client.connections import multiplexer
from pycluster.client.errors import ConnectionLostError, DeadlineExceededError, PipelineError, ProtocolError

SHORT_S, LONG_S = 0.1, 10
SUBSCRIBED = b">3\r\n$9\r\nsubscribe\r\n$1\r\nc\r\n:1\r\n"


def endless(start: bytes, unit: bytes) -> Callable[[], bytes | Iterator[bytes]]:
    return lambda: chain([start], repeat(unit * (65_536 // len(unit))))


OVERSIZED: dict[str, Callable[[], bytes | Iterator[bytes]]] = {
    "line": endless(b"+", b"a"),
    "array": lambda: b"*2000000000\r\n",
    "nested": lambda: b"*1\r\n*4294967295\r\n",
    "push": lambda: b">2000000000\r\n",
    "string": endless(b"$99999999999\r\n", b"a"),
}
ENDLESS = {"map": endless(b"%90000000\r\n", b":1\r\n"), "pushes": endless(b"", b">1\r\n:1\r\n")}


async def command(client: Any, timeout_s: float | None) -> None:
    await client.execute("INCR", "k", timeout_s=timeout_s)


async def pipeline(client: Any, timeout_s: float | None) -> None:
    async with client.pipeline() as pipe:
        pipe.incr("k")
        pipe.incr("k")
        try:
            await pipe.execute(timeout_s=timeout_s)
        except PipelineError as exc:
            raise exc.error from None


async def dedicated(client: Any, timeout_s: float | None) -> None:
    async with await client.dedicated() as connection:
        await connection.execute("INCR", "k", timeout_s=timeout_s)


async def blocking_command(client: Any, _timeout_s: float | None) -> None:
    await client.blpop("k", timeout=0)


async def subscription(client: Any, _timeout_s: float | None) -> None:
    async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
        await subscriber.subscribe("c")
        await subscriber.get_message(timeout=None)


def server_replying(reply: Callable[[], bytes | Iterator[bytes]]) -> ScriptedServer:
    return ScriptedServer(lambda args: b"+PONG\r\n" if args == [b"PING"] else reply())


@pytest.mark.parametrize("reply", OVERSIZED)
def test_oversized_reply_raises_protocol_error(shell: str, reply: str) -> None:
    async def scenario(client: Any) -> None:
        for use in (command, pipeline, dedicated, blocking_command, subscription):
            with pytest.raises(ProtocolError):
                await use(client, None)

    with server_replying(OVERSIZED[reply]) as server:
        shells.run(shell, scenario, server.address)


@pytest.mark.extended
@pytest.mark.parametrize("reply", ENDLESS)
def test_timeout_applies_while_data_keeps_arriving(shell: str, reply: str) -> None:
    async def scenario(client: Any) -> None:
        for use in (pipeline, dedicated, command):
            # Connect first, because connecting may take longer than `SHORT_S`.
            await client.execute("PING")
            start_s = time.monotonic()
            # The limit on unread push messages may be reached first.
            with pytest.raises((DeadlineExceededError, ConnectionLostError)):
                await use(client, SHORT_S)
            assert time.monotonic() - start_s < LONG_S

    with server_replying(ENDLESS[reply]) as server:
        shells.run(shell, scenario, server.address)


@pytest.mark.extended
@pytest.mark.parametrize("shell", ["trio", "asyncio"])
def test_shared_connection_is_replaced_after_an_endless_reply_times_out(
    shell: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(multiplexer, "ABANDONED_RECEIVES_MAX", 4)

    async def scenario(client: Any) -> None:
        await client.execute("PING")
        with pytest.raises(DeadlineExceededError):
            await client.incr("k")
        assert await client.execute("PING") == b"PONG"

    with server_replying(ENDLESS["map"]) as server:
        shells.run(shell, scenario, server.address, timeout_s=2)


def test_subscriber_timeout_applies_while_a_message_is_still_arriving(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe("c")
            start_s = time.monotonic()
            assert await subscriber.get_message(timeout=SHORT_S) is None
            assert time.monotonic() - start_s < LONG_S

    with server_replying(endless(SUBSCRIBED + b">3\r\n%90000000\r\n", b":1\r\n")) as server:
        shells.run(shell, scenario, server.address)
