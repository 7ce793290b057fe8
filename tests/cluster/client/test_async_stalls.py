"""The async client does not mistake its own delays for a silent node, and still detects one."""

import threading
import time
from collections.abc import Awaitable, Callable
from typing import Any

import anyio
import pytest
from client_servers.scripted import ScriptedServer, echo, reply_sequence, slots_reply
from support.waiting import wait_until

from pycluster.client import AsyncCluster, ClusterError
from pycluster.client.errors import DeadlineExceededError
from pycluster.client.executors.async_executor import FAILED_ROUNDS_MIN
from pycluster.client.patterns.steps.steps import read_request
from pycluster.client.routing.circuit_breaker import RetryBudget
from pycluster.client.routing.outages import assess_failure
from pycluster.runtime.clock import monotonic_ms

BUDGET = RetryBudget(1_600, 16)
"""A round trip of a handshake gets half of it, which must outlast a pause of the machine."""
STALL_S = 1.7
LARGE_KEY = "k" * 100_000
"""Too large for a multiplexed connection."""


@pytest.fixture(params=["asyncio", "trio"])
def run(request: pytest.FixtureRequest) -> Callable[[Callable[[], Awaitable[None]]], None]:
    return lambda main: anyio.run(main, backend=request.param)


async def get(client: AsyncCluster[bytes], key: str, budget: RetryBudget = BUDGET) -> Any:
    """Return the reply or the error of a fail-fast read."""
    try:
        return await client.run(read_request("GET", key), budget)
    except ClusterError as exc:
        return exc


async def wait_for_server(condition: Callable[[], bool]) -> None:
    await anyio.to_thread.run_sync(wait_until, condition, "the server")


def test_blocked_event_loop_fails_no_step_of_a_call(run) -> None:
    """One stall hits calls that connect, load the slot table, are queued, in flight, or being redirected."""
    replies: dict[str, Any] = {}

    def reply(command: list[bytes]) -> bytes:
        if command[1] == b"redirected" and server.count(*command) < 3:
            return b"-TRYAGAIN later\r\n"
        return echo(command)

    async def record(client: AsyncCluster[bytes], key: str) -> None:
        replies[key] = await get(client, key)

    async def stall() -> None:
        time.sleep(STALL_S)  # noqa: ASYNC251

    async def main() -> None:
        new, loaded, connected = (AsyncCluster(*server.address) for _ in range(3))
        await loaded.connect()
        await connected.get("first")
        calls = {"new": new, "loaded": loaded}
        calls |= dict.fromkeys(("sent", "queued", "redirected", LARGE_KEY), connected)
        async with anyio.create_task_group() as group:
            for key, client in calls.items():
                group.start_soon(record, client, key)
            await anyio.lowlevel.checkpoint()
            group.start_soon(stall)
        assert replies == {key: key.encode() for key in calls}

    with ScriptedServer(reply) as server:
        run(main)


@pytest.mark.parametrize("key", ["k", LARGE_KEY], ids=["multiplexed", "pooled"])
def test_timeout_during_a_stall_is_local(run, key: str) -> None:
    async def expect_local_timeout(client: AsyncCluster[bytes]) -> None:
        error = await get(client, key)
        assert isinstance(error, DeadlineExceededError)
        assert error.is_local
        assert not client._executor.router.refresh.unresponsive

    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=1.6) as client:
            await client.get("first")
            server.script = reply_sequence(b"")
            async with anyio.create_task_group() as group:
                group.start_soon(expect_local_timeout, client)
                await anyio.wait_all_tasks_blocked()
                time.sleep(STALL_S)  # noqa: ASYNC251

    with ScriptedServer(echo) as server:
        run(main)


@pytest.mark.parametrize("state", ["new", "loaded", "connected"])
def test_silent_nodes_open_the_breaker_for_all_waiting_tasks(run, state: str) -> None:
    errors: list[Any] = []

    async def record(client: AsyncCluster[bytes]) -> None:
        errors.extend(await client.run_each([read_request("GET", key) for key in "ab"], RetryBudget(200, 16)))

    async def main() -> None:
        client = AsyncCluster(*one.address)
        if state != "new":
            await client.connect()
        if state == "connected":
            assert [await client.get(key) for key in "ab"] == [b"a", b"b"]
        for server in (one, two):
            server.script, server.slots = reply_sequence(b""), b""
            server.handshake_replies = dict.fromkeys(server.handshake_replies, b"")
        with anyio.fail_after(client.options.timeout_s / 3):
            async with anyio.create_task_group() as group:
                for _ in range(50):
                    group.start_soon(record, client)
        assert [assess_failure(error).opens_breaker for error in errors] == [True] * 100

    with ScriptedServer(echo) as one, ScriptedServer(echo) as two:
        one.slots = two.slots = slots_reply(one.address, two.address)
        run(main)


def test_failed_rounds_use_up_the_limit_in_a_busy_event_loop(run) -> None:
    async def lag() -> None:
        while True:
            time.sleep(0.06)  # noqa: ASYNC251
            await anyio.lowlevel.checkpoint()

    async def main() -> None:
        async with AsyncCluster(*server.address) as client, anyio.create_task_group() as group:
            group.start_soon(lag)
            assert assess_failure(await get(client, "k", RetryBudget(200, 16))).opens_breaker
            assert len(server.received) <= 1 + FAILED_ROUNDS_MIN
            group.cancel_scope.cancel()

    with ScriptedServer(reply_sequence(b"-CLUSTERDOWN The cluster is down\r\n")) as server:
        run(main)


def test_pool_wait_is_local_and_ends_when_the_breaker_opens(run) -> None:
    async def expect_outage(client: AsyncCluster[bytes]) -> None:
        assert assess_failure(await get(client, LARGE_KEY, RetryBudget(1, 16))).opens_breaker
        assert client.breaker.is_open

    async def main() -> None:
        async with AsyncCluster(*server.address, pool_size_max=1) as client, client.pipeline(True) as holder:
            await holder.watch("k")
            with pytest.raises(DeadlineExceededError, match="pool_size_max") as caught:
                await client.execute("GET", LARGE_KEY, timeout_s=0.05)
            assert caught.value.is_local
            with anyio.fail_after(client.options.timeout_s / 3):
                async with anyio.create_task_group() as group:
                    group.start_soon(expect_outage, client)
                    await anyio.wait_all_tasks_blocked()
                    client.breaker.trip("k")

    with ScriptedServer(reply_sequence(b"+OK\r\n")) as server:
        run(main)


@pytest.mark.parametrize("is_watching", [False, True])
def test_fail_fast_waiter_detects_the_outage_that_a_patient_task_waits_out(run, is_watching: bool) -> None:
    async def main() -> None:
        async with (
            AsyncCluster(*server.address, pool_size_max=1, timeout_s=600) as client,
            anyio.create_task_group() as group,
        ):
            group.start_soon(client.pipeline(True).watch if is_watching else client.get, LARGE_KEY)
            await wait_for_server(lambda: bool(server.received))
            with anyio.fail_after(30):
                assert assess_failure(await get(client, LARGE_KEY, RetryBudget(300, 16))).opens_breaker
            group.cancel_scope.cancel()

    with ScriptedServer(reply_sequence(b"")) as server:
        run(main)


def test_pool_timeout_is_an_outage_if_the_node_was_silent_for_most_of_the_call(run) -> None:
    async def report_silence(client: AsyncCluster[bytes]) -> None:
        await anyio.wait_all_tasks_blocked()
        client._executor.pool_of(server.address).silence.count(now_ms := monotonic_ms(), now_ms + 900, 900)

    async def main() -> None:
        async with AsyncCluster(*server.address, pool_size_max=1) as client, client.pipeline(True) as holder:
            await holder.watch("k")
            async with anyio.create_task_group() as group:
                group.start_soon(report_silence, client)
                with pytest.raises(ClusterError) as caught:
                    await client.execute("GET", LARGE_KEY, timeout_s=1)
            assert assess_failure(caught.value, is_admission=True).falls_back

    with ScriptedServer(reply_sequence(b"+OK\r\n")) as server:
        run(main)


def test_slot_table_refresh_does_not_wait_for_an_exhausted_pool(run) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address, pool_size_max=1) as client, client.pipeline(True) as holder:
            await holder.watch("k")
            await client._executor.reload_slots()
            assert server.slots_queries == 2

    with ScriptedServer(reply_sequence(b"+OK\r\n")) as server:
        run(main)


def test_blocking_commands_take_no_capacity_from_other_commands(run) -> None:
    released = threading.Event()

    def reply(command: list[bytes]) -> bytes:
        if command[0] == b"BLPOP":
            released.wait()
            return b"_\r\n"
        return b"+OK\r\n"

    async def main() -> None:
        async with (
            AsyncCluster(*server.address, pool_size_max=2) as client,
            anyio.create_task_group() as group,
        ):
            group.start_soon(client.blpop, "jobs")
            group.start_soon(client.pipeline().blpop("jobs").execute)
            try:
                await wait_for_server(lambda: len(server.received) == 2)
                assert await client.set(LARGE_KEY, "v")
                async with client.pipeline(True) as transaction:
                    assert await transaction.watch("k")
            finally:
                released.set()

    with ScriptedServer(reply) as server:
        run(main)
