"""Overlapping calls on one subscriber, from tasks and from threads."""

import asyncio
import queue
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from typing import Any
from unittest import mock

import anyio
import pytest
from client_servers import shells
from client_servers.scripted import ScriptedServer

from pycluster.client import Cluster, NoPermissionError, UsageError
from pycluster.client.connections.async_connection import AsyncConnection
from pycluster.client.pubsub import subscriptions

LOOPS = pytest.mark.parametrize("loop", ["trio", "asyncio"])
WAIT_S = 20


@pytest.fixture(autouse=True)
def rare_health_checks(monkeypatch: pytest.MonkeyPatch) -> None:
    """With a long client timeout, no periodic wakeup can hide a lost one."""
    monkeypatch.setattr(subscriptions, "REACHABILITY_CHECK_MS", 600_000)
    monkeypatch.setattr(shells, "TIMEOUT_S", 6_000)


def _push(kind: bytes, channel: bytes) -> bytes:
    return b">3\r\n+%s\r\n+%s\r\n+1\r\n" % (kind, channel)


def _confirm(command: list[bytes]) -> bytes:
    """Confirm a command, except for the channels `denied` and `silent`."""
    if b"denied" in command:
        return b"-NOPERM denied\r\n"
    return b"".join(_push(command[0].lower(), name) for name in command[1:] if name != b"silent")


@LOOPS
@pytest.mark.parametrize("prefix", ["", "p", "s"])
def test_concurrent_subscriptions_all_receive_their_messages(
    loop: str, address: tuple[str, int], prefix: str, channel: bytes
) -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            with anyio.fail_after(WAIT_S):
                async with anyio.create_task_group() as group:
                    for name in names:
                        group.start_soon(getattr(subscriber, f"{prefix}subscribe"), name)
                for name in names:
                    await (client.spublish if prefix == "s" else client.publish)(name, "x")
                received = [await subscriber.get_message(timeout=None) for _ in names]
            assert {(one["channel"], one["data"]) for one in received} == {(name, b"x") for name in names}
            await getattr(subscriber, f"{prefix}unsubscribe")()
            assert await subscriber.get_message(timeout=0.05) is None

    names = [b"%s:%d" % (channel, number) for number in range(30)]
    shells.run(loop, scenario, address)


@LOOPS
def test_tasks_subscribe_and_unsubscribe_while_another_reads(
    loop: str, address: tuple[str, int], channel: bytes
) -> None:
    async def scenario(client: Any) -> None:
        async def handle_requests(name: bytes) -> None:
            for _ in range(3):
                await subscriber.subscribe(name)
                delivered[name] = anyio.Event()
                await client.publish(name, "x")
                await delivered[name].wait()
                await subscriber.unsubscribe(name)

        async def read() -> None:
            while True:
                message = await subscriber.get_message(timeout=None)
                kinds[message["type"]] += 1
                if message["type"] == "message":
                    delivered[message["channel"]].set()
                if kinds["unsubscribe"] == 30:
                    return

        delivered: dict[bytes, anyio.Event] = {}
        kinds: Counter[str] = Counter()
        with anyio.fail_after(WAIT_S):
            async with client.pubsub() as subscriber, anyio.create_task_group() as group:
                group.start_soon(read)
                for number in range(10):
                    group.start_soon(handle_requests, b"%s:%d" % (channel, number))
        assert kinds == {"subscribe": 30, "message": 30, "unsubscribe": 30}

    shells.run(loop, scenario, address)


@LOOPS
def test_concurrent_subscriptions_share_a_connection_and_take_linear_steps(loop: str) -> None:
    async def scenario(client: Any) -> None:
        await client.connect()
        connections = server.connections
        async with client.pubsub() as subscriber:
            with mock.patch.object(subscriber, "_execute_step", wraps=subscriber._execute_step) as execute:
                async with anyio.create_task_group() as group:
                    for number in range(200):
                        group.start_soon(subscriber.subscribe, f"channel:{number}")
        assert execute.call_count < 5 * 200
        assert (len(server.received), server.connections) == (200, connections + 1)

    with ScriptedServer(_confirm) as server:
        shells.run(loop, scenario, server.address)


@LOOPS
def test_refusal_is_raised_only_by_the_call_that_caused_it(loop: str) -> None:
    async def scenario(client: Any) -> None:
        async def read() -> None:
            assert (await subscriber.get_message(timeout=None))["channel"] == b"allowed"

        with anyio.fail_after(WAIT_S):
            async with (
                client.pubsub(ignore_subscribe_messages=True) as subscriber,
                anyio.create_task_group() as group,
            ):
                group.start_soon(read)
                async with anyio.create_task_group() as callers:
                    callers.start_soon(subscriber.subscribe, "allowed")
                    with pytest.raises(NoPermissionError):
                        await subscriber.subscribe("denied")
                server.push(_push(b"message", b"allowed"))

    with ScriptedServer(_confirm) as server:
        shells.run(loop, scenario, server.address)


@LOOPS
def test_unconfirmed_or_cancelled_call_does_not_hold_up_a_reader(loop: str) -> None:
    async def scenario(client: Any) -> None:
        async def read() -> None:
            assert (await subscriber.get_message(timeout=None))["channel"] == b"news"

        with anyio.fail_after(WAIT_S):
            async with (
                client.pubsub(ignore_subscribe_messages=True) as subscriber,
                anyio.create_task_group() as readers,
            ):
                await subscriber.subscribe("news")
                async with anyio.create_task_group() as stuck:
                    stuck.start_soon(subscriber.subscribe, "silent")
                    await anyio.wait_all_tasks_blocked()
                    server.push(_push(b"message", b"news"))
                    await read()
                    readers.start_soon(read)
                    readers.start_soon(read)
                    await anyio.wait_all_tasks_blocked()
                    stuck.cancel_scope.cancel()
                server.push(_push(b"message", b"news") * 2)

    with ScriptedServer(_confirm) as server:
        shells.run(loop, scenario, server.address)


@LOOPS
def test_reader_that_is_cancelled_often_does_not_starve_a_slow_connect(loop: str) -> None:
    async def open_slowly(*args: Any) -> AsyncConnection:
        await anyio.sleep(0.1)
        return await open_connection(*args)

    async def scenario(client: Any) -> None:
        async def poll() -> None:
            while True:
                with anyio.move_on_after(0.005):
                    await subscriber.get_message(timeout=None)

        await client.connect()
        with anyio.fail_after(WAIT_S), mock.patch.object(AsyncConnection, "open", open_slowly):
            async with client.pubsub() as subscriber, anyio.create_task_group() as group:
                group.start_soon(poll)
                await anyio.wait_all_tasks_blocked()
                await subscriber.subscribe("news")
                group.cancel_scope.cancel()
        assert server.count(b"SUBSCRIBE", b"news") == 1

    open_connection = AsyncConnection.open
    with ScriptedServer(_confirm) as server:
        shells.run(loop, scenario, server.address)


def test_asyncio_reader_can_be_cancelled_right_after_an_unsubscribe() -> None:
    async def scenario(client: Any) -> None:
        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe("news")
            reader = asyncio.create_task(subscriber.get_message(timeout=None))
            await anyio.wait_all_tasks_blocked()
            await subscriber.unsubscribe("news")
            reader.cancel()
            await asyncio.wait([reader], timeout=WAIT_S)
            assert reader.cancelled()

    with ScriptedServer(_confirm) as server:
        shells.run("asyncio", scenario, server.address)


@LOOPS
def test_closing_ends_a_pending_subscribe(loop: str) -> None:
    async def scenario(client: Any) -> None:
        with anyio.fail_after(WAIT_S):
            async with anyio.create_task_group() as group, client.pubsub() as subscriber:
                await subscriber.subscribe("news")
                (link,) = subscriber._links.values()
                group.start_soon(subscriber.subscribe, "silent")
                await anyio.wait_all_tasks_blocked()
        assert link.connection.fileno() == -1

    with ScriptedServer(_confirm) as server:
        shells.run(loop, scenario, server.address)


@LOOPS
def test_async_handler_is_awaited_and_can_subscribe(loop: str) -> None:
    async def scenario(client: Any) -> None:
        async def handle(_message: dict[str, Any]) -> None:
            await subscriber.subscribe("more")
            server.push(_push(b"message", b"more"))

        async with client.pubsub(ignore_subscribe_messages=True) as subscriber:
            await subscriber.subscribe(news=handle)
            server.push(_push(b"message", b"news"))
            assert (await subscriber.get_message(timeout=WAIT_S))["channel"] == b"more"

    with ScriptedServer(_confirm) as server:
        shells.run(loop, scenario, server.address)


def test_threads_subscribe_and_unsubscribe_while_another_reads(address: tuple[str, int]) -> None:
    def handle_requests(name: str) -> None:
        received: queue.Queue[Any] = queue.Queue()
        for number in range(5):
            subscriber.subscribe(**{name: received.put})
            cluster.publish(name, number)
            assert received.get(timeout=WAIT_S)["data"] == b"%d" % number
            subscriber.unsubscribe(name)

    with (
        ThreadPoolExecutor(9) as pool,
        Cluster(*address, timeout_s=6_000) as cluster,
        cluster.pubsub(ignore_subscribe_messages=True) as subscriber,
    ):
        reader = pool.submit(subscriber.get_message, timeout=2 * WAIT_S)
        list(pool.map(handle_requests, [f"thread:{number}" for number in range(8)], timeout=WAIT_S))
        subscriber.subscribe("last")
        cluster.publish("last", "x")
        message = reader.result(WAIT_S)
        assert message == {"type": "message", "pattern": None, "channel": b"last", "data": b"x"}


def test_subscription_during_run_in_thread_needs_a_handler(address: tuple[str, int]) -> None:
    received: queue.Queue[Any] = queue.Queue()
    with Cluster(*address) as cluster:
        subscriber = cluster.pubsub()
        thread = subscriber.run_in_thread(daemon=True)
        with pytest.raises(UsageError, match="has no handler"):
            subscriber.subscribe("unhandled")
        assert not subscriber.subscribed
        subscriber.subscribe(late=received.put)
        cluster.publish("late", "x")
        assert received.get(timeout=WAIT_S)["data"] == b"x"
        thread.stop()
