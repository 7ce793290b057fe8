"""The client's work for one operation does not grow with the number of other tasks or subscriptions."""

import contextlib
import sys
import threading
from collections.abc import Awaitable, Callable, Iterator
from typing import Any

import anyio
import pytest
from client_servers.scripted import OK, ScriptedServer, echo
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.connections import fair_entries, multiplexer
from pycluster.client.connections.channel import Channel
from pycluster.client.connections.fair_entries import FairEntries
from pycluster.client.pubsub import subscriptions
from pycluster.runtime import clock

VALUE = bytes(60_000)
WRITE_COUNT = 400
"""Enough values to fill the socket buffers of both ends."""

type Run = Callable[[Callable[[], Awaitable[None]]], None]


@pytest.fixture(params=["asyncio", "trio"])
def run(request: pytest.FixtureRequest) -> Run:
    return lambda main: anyio.run(main, backend=request.param)


@contextlib.contextmanager
def paused_server() -> Iterator[tuple[ScriptedServer, threading.Event]]:
    """Yield a server that stops reading at the first SET, and the event that resumes it."""
    resumed = threading.Event()
    with ScriptedServer(lambda command: OK * (command[0] != b"SET" or resumed.wait(60))) as server:
        try:
            yield server, resumed
        finally:
            resumed.set()


def test_burst_of_writes_is_sent_in_order_from_a_bounded_buffer(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    sizes: list[int] = []
    started: list[bytes] = []
    send_some = Channel.send_some

    def record_size(channel: Channel, payload: bytes | memoryview) -> int:
        sizes.append(len(payload))
        return send_some(channel, payload)

    async def write(client: AsyncCluster[bytes], key: bytes) -> None:
        started.append(key)
        assert await client.set(key, VALUE)

    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=60) as client, anyio.create_task_group() as group:
            await client.execute("GET", "connects")
            for number in range(WRITE_COUNT):
                group.start_soon(write, client, b"%d" % number)
            await anyio.wait_all_tasks_blocked()
            await client.aclose()  # queued commands still complete
            resumed.set()

    monkeypatch.setattr(Channel, "send_some", record_size)
    with paused_server() as (server, resumed):
        run(main)
        assert [command[1] for command in server.received[1:]] == started
    assert max(sizes) < multiplexer.SEND_BYTES + multiplexer.PAYLOAD_BYTES_MAX


def test_writes_that_are_cancelled_behind_a_full_send_buffer_are_not_sent(run: Run) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=60) as client:
            await client.execute("GET", "connects")
            async with anyio.create_task_group() as group:
                for number in range(WRITE_COUNT):
                    group.start_soon(client.set, str(number), VALUE)
                await anyio.wait_all_tasks_blocked()
                with anyio.CancelScope(shield=True):
                    group.cancel_scope.cancel()
                    await anyio.wait_all_tasks_blocked()
                    resumed.set()
            assert await client.set("last", "v")

    with paused_server() as (server, resumed):
        run(main)
        assert server.received[-1][1] == b"last"
        assert len(server.received) < WRITE_COUNT


def test_only_the_newest_task_in_the_queue_of_a_pool_wakes_up(
    run: Run, monkeypatch: pytest.MonkeyPatch
) -> None:
    awake: list[object] = []
    next_sleep_ms = FairEntries[Any].next_sleep_ms

    def record_waiter(entries: FairEntries[Any], waiter: Any, borrowed: list[Any]) -> int:
        awake.append(waiter)
        return next_sleep_ms(entries, waiter, borrowed)

    async def main() -> None:
        async with AsyncCluster(*server.address, pool_size_max=1, timeout_s=600) as client:
            async with anyio.create_task_group() as group, client.pipeline(True) as holder:
                await holder.watch("k")
                for _ in range(20):
                    group.start_soon(client.get, bytes(70_000))
                await anyio.to_thread.run_sync(wait_until, lambda: len(awake) >= 80, "the rechecks")
                assert len(set(awake[60:])) == 1
            assert server.count(b"GET", bytes(70_000)) == 20

    monkeypatch.setattr(fair_entries, "RECHECK_MS", 5)
    monkeypatch.setattr(FairEntries, "next_sleep_ms", record_waiter)
    with ScriptedServer(lambda command: echo(command) if command[0] == b"GET" else OK) as server:
        run(main)


def count_lines(action: Callable[[], object]) -> int:
    """Return how many lines of the subscriber's logic ``action`` executes."""
    count = 0

    def trace(frame: Any, event: str, _: object) -> Any:
        nonlocal count
        count += event == "line"
        return trace if frame.f_code.co_filename == subscriptions.__file__ else None

    sys.settrace(trace)
    try:
        action()
    finally:
        sys.settrace(None)
    return count


@pytest.mark.parametrize("prefix", ["", "p", "s"])
def test_subscriber_does_not_visit_its_other_subscriptions(address: tuple[str, int], prefix: str) -> None:
    def subscribe_receive_and_unsubscribe() -> None:
        subscribe("scaling:new")
        client.execute("SPUBLISH" if prefix == "s" else "PUBLISH", "scaling:new", "hello")
        assert (subscriber.get_message(timeout=30) or {})["data"] == b"hello"
        getattr(subscriber, f"{prefix}unsubscribe")("scaling:new")

    with (
        Cluster(*address, timeout_s=60) as client,
        client.pubsub(ignore_subscribe_messages=True) as subscriber,
    ):
        subscribe = getattr(subscriber, f"{prefix}subscribe")
        subscribe(*(f"scaling:{number}" for number in range(1_000)))
        assert count_lines(subscribe_receive_and_unsubscribe) < 1_000


def test_suspension_after_a_ping_keeps_the_connection_of_a_subscriber(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    def poll_after(seconds: int) -> None:
        offset_ms[0] += 1_000 * seconds
        assert subscriber.get_message() is None

    offset_ms, monotonic_ms = [0], clock.monotonic_ms
    monkeypatch.setattr(clock, "monotonic_ms", lambda: monotonic_ms() + offset_ms[0])
    with (
        ScriptedServer(lambda command: b">3\r\n+subscribe\r\n+news\r\n:1\r\n" * (len(command) > 1)) as server,
        Cluster(*server.address, timeout_s=60) as client,
        client.pubsub(ignore_subscribe_messages=True) as subscriber,
    ):
        subscriber.subscribe("news")
        poll_after(61)  # sends the PING, which is never answered
        poll_after(600)
        assert subscriber._links
        poll_after(31)
        poll_after(31)
        assert not subscriber._links
