"""Client behaviour when servers drop connections, send invalid replies or disagree about slots."""

import time
from typing import Any

import anyio
import pytest
from client_servers import shells
from client_servers.scripted import OK, ScriptedServer, reply_sequence, slots_reply
from support.accelerator import both_implementations

from pycluster.client import key_slot
from pycluster.client.errors import (
    ConnectionLostError,
    ProtocolError,
    TooManyRedirectsError,
)
from pycluster.client.routing.slot_cache import REFRESH_INTERVAL_MS


def test_disconnect_before_the_reply_retries_only_idempotent_commands(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.get("k") == b"v"
        server.script = reply_sequence(None, b"$1\r\nv\r\n")
        assert await client.get("k") == b"v"
        server.script = reply_sequence(None, b":3\r\n")
        assert await client.execute("SLOWLOG", "LEN", node=server.address) == 3
        server.script = reply_sequence(None, OK)
        assert await client.set("k", "v") is True
        server.script = reply_sequence(None, b":1\r\n")
        with pytest.raises(ConnectionLostError):
            await client.incr("k")
        assert server.count(b"INCRBY", b"k", b"1") == 1
        server.script = reply_sequence(None, b":1\r\n")
        assert await client.execute("INCR", "k", repeatable=True) == 1
        assert server.count(b"INCR", b"k") == 2

    with ScriptedServer(reply_sequence(b"$1\r\nv\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_retry_lost_writes_option_retries_non_idempotent_commands(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.incr("k") == 7

    with ScriptedServer(reply_sequence(None, None, b":7\r\n")) as server:
        shells.run(shell, scenario, server.address, retry_lost_writes=True)
        assert len(server.received) == 3


def test_idle_connection_closed_by_the_server_is_not_reused(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.incr("k") == 1
        server.break_connections()
        await anyio.sleep(0.06)  # idle long enough to be checked before reuse
        assert await client.incr("k") == 1

    with ScriptedServer(reply_sequence(b":1\r\n")) as server:
        shells.run(shell, scenario, server.address)
        assert len(server.received) == 2


@both_implementations
def test_pipeline_keeps_the_replies_received_before_a_disconnect(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pipeline(raise_on_error=False) as pipe:
            for _ in range(3):
                pipe.incr("k")
            pipe.get("k")
            one, *lost, value = await pipe.execute()
        assert one == 1
        assert [type(error) for error in lost] == [ConnectionLostError] * 2
        assert value == b"v"

    with ScriptedServer(reply_sequence(b":1\r\n", None, b"$1\r\nv\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_push_message_is_not_mistaken_for_a_reply(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert [await client.get("k") for _ in range(3)] == [b"1", b"2", b"3"]

    push = b">2\r\n+invalidate\r\n*1\r\n+k\r\n"
    with ScriptedServer(reply_sequence(push + b"+1\r\n", b"+2\r\n", push * 3 + b"+3\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_unsolicited_reply_discards_only_its_own_connection(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.get("k") == b"1"
        await anyio.sleep(0.06)  # idle long enough to be checked before reuse
        assert await client.get("k") == b"3"

    with ScriptedServer(reply_sequence(b"+1\r\n+2\r\n", b"+3\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_non_resp_server_raises_protocol_error(shell: str) -> None:
    async def scenario(client: Any) -> None:
        with pytest.raises(ProtocolError):
            await client.get("k")

    with ScriptedServer(reply_sequence(b"HTTP/1.1 400 Bad Request\r\n\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_redirect_loop_raises_too_many_redirects(shell: str) -> None:
    async def scenario(client: Any) -> None:
        with pytest.raises(TooManyRedirectsError) as caught:
            await client.get("foo")
        assert caught.value.slot == 12_182
        assert set(caught.value.hops) == {str(one.address), str(two.address)}

    with ScriptedServer(reply_sequence(b"")) as one, ScriptedServer(reply_sequence(b"")) as two:
        one.script = reply_sequence(b"-MOVED 12182 %s\r\n" % str(two.address).encode())
        two.script = reply_sequence(b"-MOVED 12182 %s\r\n" % str(one.address).encode())
        one.slots = two.slots = slots_reply(one.address, two.address)
        shells.run(shell, scenario, one.address, retries_max=2)
        assert len(one.received) + len(two.received) == 9 + 2


def test_redirect_without_a_host_uses_the_current_host(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.get("foo") == b"there"

    with ScriptedServer(reply_sequence(b"")) as one, ScriptedServer(reply_sequence(b"+there\r\n")) as two:
        one.slots = slots_reply(one.address)
        two.slots = slots_reply(two.address)
        one.script = reply_sequence(b"-MOVED 12182 :%d\r\n" % two.address.port)
        shells.run(shell, scenario, one.address)


def test_slot_map_refreshes_are_rate_limited_during_a_redirect_storm(shell: str) -> None:
    async def scenario(client: Any) -> None:
        start_s = time.monotonic()
        for number in range(200):
            assert await client.get(f"k{number}") == b"v"
        intervals = (time.monotonic() - start_s) * 1_000 / REFRESH_INTERVAL_MS
        assert wrong.count(b"GET", b"k199") == 1
        assert wrong.slots_queries + right.slots_queries <= 2 + intervals

    with ScriptedServer(reply_sequence(b"+v\r\n")) as right, ScriptedServer(reply_sequence(b"")) as wrong:
        wrong.script = lambda command: (
            b"-MOVED %d %s\r\n" % (key_slot(command[1]), str(right.address).encode())
        )
        wrong.slots = right.slots = slots_reply(wrong.address)  # a permanently wrong slot map
        shells.run(shell, scenario, wrong.address)
