"""Exceptions from signal handlers, such as Ctrl-C or a job's time limit, can be raised at any instruction."""

import asyncio
import contextlib
import inspect
import itertools
import signal
import threading
import time
from collections.abc import Callable

import pytest
from client_servers.interruptions import TimeLimitError, interrupt
from client_servers.scripted import ScriptedServer, reply_sequence, slots_reply
from support.accelerator import both_implementations
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.connections import async_shared_attempt
from pycluster.client.connections.async_calls import Call
from pycluster.client.connections.asyncio_multiplexer import AsyncioMultiplexer
from pycluster.client.errors import DeadlineExceededError
from pycluster.client.patterns import Lock
from pycluster.client.protocol.resp import pack
from pycluster.runtime.clock import monotonic_ms
from pycluster.supervisor.testing.local_cluster import LocalCluster


def echo(command: list[bytes]) -> bytes:
    return b"$%d\r\n%s\r\n" % (len(command[1]), command[1])


def command(client: Cluster[bytes]) -> None:
    assert client.get("k") == b"k"


def pipeline(client: Cluster[bytes]) -> None:
    with client.pipeline() as pipe:
        for number in range(3):
            pipe.get(f"piped{number}")
        assert pipe.execute() == [b"piped0", b"piped1", b"piped2"]


# Interrupting a pipeline at every instruction would take several seconds.
@both_implementations
@pytest.mark.parametrize(("work", "stride"), [(command, 1), (pipeline, 13)])
def test_interrupt_at_any_instruction_leaks_no_connection_or_stale_reply(
    work: Callable[[Cluster[bytes]], object], stride: int
) -> None:
    with ScriptedServer(echo) as one, ScriptedServer(echo) as two:
        one.slots = two.slots = slots_reply(one.address, two.address)
        with Cluster(*one.address, pool_size_max=1, timeout_s=30) as client:
            for step in itertools.count(1, stride):
                completed = not interrupt(lambda: work(client), step)
                # "a" and "b" are on different nodes.
                assert (client.get("a"), client.get("b")) == (b"a", b"b"), f"after step {step}"
                if completed:
                    break
            assert step > 100


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_interrupted_task_leaks_no_connection() -> None:
    async def run_pipeline(client: AsyncCluster[bytes]) -> None:
        async with client.pipeline() as pipe:
            for number in range(3):
                pipe.get(f"piped{number}")
            assert await pipe.execute() == [b"piped0", b"piped1", b"piped2"]

    async def read_values(client: AsyncCluster[bytes]) -> list[bytes | None]:
        return [await client.get("a"), await client.get("b")]  # on different nodes

    with ScriptedServer(echo) as one, ScriptedServer(echo) as two, asyncio.Runner() as runner:
        one.slots = two.slots = slots_reply(one.address, two.address)
        client = AsyncCluster(*one.address, pool_size_max=1, timeout_s=30)
        runner.run(client.connect())
        for step in itertools.count(1, 23):
            completed = False
            with contextlib.suppress(RuntimeError):  # raised by a partially entered cancel scope
                completed = not interrupt(lambda: runner.run(run_pipeline(client)), step)
            assert runner.run(read_values(client)) == [b"a", b"b"], f"after step {step}"
            if completed:
                break
        runner.run(client.aclose())
        assert step > 500


@pytest.mark.filterwarnings("ignore:coroutine .* was never awaited")
def test_interrupted_connection_attempt_does_not_block_later_attempts() -> None:
    async def read(client: AsyncCluster[bytes]) -> bytes | None:
        return await client.get("k")

    with ScriptedServer(echo) as server, asyncio.Runner() as runner:
        client = AsyncCluster(*server.address, timeout_s=30)
        runner.run(client.connect())
        (connections,) = client._executor._loops._by_loop.values()
        shared = connections.multiplexers
        for step in itertools.count(1):
            shared.retain(())
            completed = not interrupt(lambda: runner.run(read(client)), step, async_shared_attempt.__file__)
            shared.retain(())
            assert runner.run(read(client)) == b"k", f"after step {step}"
            if completed:
                break
        runner.run(client.aclose())
        assert step > 50


def test_command_times_out_after_an_interrupted_timeout_check(monkeypatch: pytest.MonkeyPatch) -> None:
    original = AsyncioMultiplexer._on_timer
    checks = itertools.count()

    def on_timer(multiplexer: AsyncioMultiplexer) -> None:
        if next(checks) == 0:
            raise TimeLimitError
        original(multiplexer)

    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=30) as client:
            connection = await client._executor.open("k", None)
            multiplexer = AsyncioMultiplexer(connection, timeout_ms=20)
            call = Call(
                server.address, pack(("INCR", "k")), False, False, monotonic_ms(), monotonic_ms() + 20, 20
            )
            with pytest.raises(DeadlineExceededError):
                await asyncio.wait_for(multiplexer.request(call), 30)

    monkeypatch.setattr(AsyncioMultiplexer, "_on_timer", on_timer)
    with ScriptedServer(lambda _: b"") as server:
        asyncio.run(main())


def test_multiplexer_resumes_sending_after_an_interrupt(monkeypatch: pytest.MonkeyPatch) -> None:
    original = AsyncioMultiplexer._send_all
    interrupted: list[AsyncioMultiplexer] = []

    def send_all(multiplexer: AsyncioMultiplexer) -> None:
        if multiplexer._sending and not interrupted:
            interrupted.append(multiplexer)
            raise TimeLimitError
        original(multiplexer)

    async def main() -> None:
        async with AsyncCluster(*server.address, timeout_s=30) as client:
            assert await client.get("a") == b"a"
            assert list(await asyncio.gather(client.get("b"), client.get("c"))) == [b"b", b"c"]

    monkeypatch.setattr(AsyncioMultiplexer, "_send_all", send_all)
    with ScriptedServer(echo) as server:
        asyncio.run(main())
    assert interrupted


@pytest.mark.extended
def test_interrupt_during_connect_or_retry_leaks_no_connection() -> None:
    def first_command() -> None:
        client.get("k")

    with ScriptedServer(echo) as server:
        for step in itertools.count(1, 43):
            server.script = reply_sequence(None, b"$1\r\nk\r\n")
            client = Cluster(*server.address, pool_size_max=1, timeout_s=30)
            completed = not interrupt(first_command, step)
            server.script = echo
            assert client.get("again") == b"again", f"after step {step}"
            client.close()
            if completed:
                break
        assert step > 500


def test_signal_interrupts_a_blocked_read_immediately() -> None:
    def handle(*_: object) -> None:
        raise TimeLimitError

    previous = signal.signal(signal.SIGALRM, handle)
    try:
        with ScriptedServer(lambda _: b"") as server, Cluster(*server.address, pool_size_max=1) as client:
            for work in (command, pipeline):
                server.script = lambda _: b""
                start_s = time.monotonic()
                with pytest.raises(TimeLimitError):  # noqa: PT012 - the signal may come at once
                    signal.setitimer(signal.ITIMER_REAL, 0.05)
                    work(client)
                assert time.monotonic() - start_s < 5
                server.script = echo
                assert client.get("again") == b"again"
    finally:
        signal.setitimer(signal.ITIMER_REAL, 0)
        signal.signal(signal.SIGALRM, previous)


def test_waiting_thread_gets_the_pool_slot_of_an_interrupted_command() -> None:
    replies: list[bytes | None] = []

    def handle(*_: object) -> None:
        server.script = echo
        raise TimeLimitError

    def wait_for_connection() -> None:
        wait_until(lambda: bool(server.received), "the command that will be interrupted")
        signal.setitimer(signal.ITIMER_REAL, 0.05)
        replies.append(client.get("mine"))

    previous = signal.signal(signal.SIGALRM, handle)
    try:
        with ScriptedServer(lambda _: b"") as server, Cluster(*server.address, pool_size_max=1) as client:
            waiter = threading.Thread(target=wait_for_connection)
            waiter.start()
            with pytest.raises(TimeLimitError):
                client.get("k")
            waiter.join()
            assert replies == [b"mine"]
    finally:
        signal.signal(signal.SIGALRM, previous)


@pytest.mark.filterwarnings("ignore::pytest.PytestUnraisableExceptionWarning")
def test_interrupt_at_any_instruction_of_a_lock_leaves_no_renewal(pycluster_cluster: LocalCluster) -> None:
    def hold() -> None:
        with locks[-1]:
            pass

    locks: list[Lock] = []
    path = inspect.getfile(Lock)
    with Cluster(*pycluster_cluster.address) as client:
        for step in itertools.count(1):
            locks.append(Lock(client, f"interrupted:{step}", ttl=1.5))
            if not interrupt(hold, step, path):
                break
        assert step > 100
        names = [lock._steps.name for lock in locks]
        wait_until(lambda: not client.exists(*names), "the locks to expire")
