"""Blocking commands, WAIT, and scripts missing from a node's script cache."""

import inspect
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import pytest
from client_servers import shells
from client_servers.scripted import OK, ScriptedServer, slots_reply

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import DeadlineExceededError, NoScriptError, UnansweredError, UsageError

SCRIPT = "return redis.call('INCRBY', KEYS[1], ARGV[1])"


@pytest.mark.gate_cases("blocking-pycluster", "trio-pycluster", "asyncio-pycluster")
def test_blocking_command_extends_the_default_timeout(shell: str, address: tuple[str, int]) -> None:
    timeout_s = 0.2

    def after_the_timeout(*args: str) -> None:
        """Run a command on another client, once the default timeout of the next command has passed."""

        def run() -> None:
            time.sleep(2 * timeout_s)
            other.execute(*args)

        pool.submit(run)

    async def scenario(client: Any) -> None:
        await client.execute("PING", timeout_s=shells.TIMEOUT_S)  # loads the slot table
        after_the_timeout("RPUSH", "jobs", "a")
        assert await client.blpop("jobs", timeout=60) == (b"jobs", b"a")
        after_the_timeout("RPUSH", "jobs", "b")
        assert await client.execute("BLPOP", "jobs", 60) == [b"jobs", b"b"]
        after_the_timeout("XADD", "stream", "1-1", "f", "v")
        assert await client.xread({"stream": 0}, block=60_000) == [[b"stream", [(b"1-1", {b"f": b"v"})]]]
        async with client.pipeline() as pipe:
            pipe.brpop("jobs", timeout=60)
            pipe.rpush("jobs", "d")
            after_the_timeout("RPUSH", "jobs", "c")
            assert await pipe.execute() == [(b"jobs", b"c"), 1]
        with pytest.raises(DeadlineExceededError):
            await client.execute("BLPOP", "{jobs}:none", 60, timeout_s=0.1)

    with Cluster(*address) as other, ThreadPoolExecutor(1) as pool:
        other.delete("jobs", "stream")
        shells.run(shell, scenario, address, timeout_s=timeout_s)


def test_wait_is_sent_to_the_node_that_received_the_write(shell: str) -> None:
    async def scenario(client: Any) -> None:
        with pytest.raises(UsageError, match="specify the node"):
            await client.execute("wait", 1, 100)
        assert await client.execute("WAIT", 1, 100, node=await primary_of(client, "foo")) == 2
        async with client.pipeline() as pipe:
            pipe.set("foo", "v")
            pipe.queue("WAIT", 1, 100)
            assert await pipe.execute() == [True, 2]

    async def primary_of(client: Any, key: str) -> Any:
        found = client.primary_of(key)
        return await found if inspect.isawaitable(found) else found

    def reply(command: list[bytes]) -> bytes:
        return b":2\r\n" if command[0] == b"WAIT" else OK

    with ScriptedServer(reply) as other, ScriptedServer(reply) as owning:
        other.slots = owning.slots = slots_reply(other.address, owning.address)
        shells.run(shell, scenario, other.address)
    assert not other.received
    # Each WAIT is preceded by a write, because WAIT applies to the last write on its connection.
    assert [command[0] for command in owning.received] == [b"SET", b"WAIT", b"SET", b"WAIT"]


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_indefinitely_blocked_task_does_not_block_other_tasks(backend: str, address: tuple[str, int]) -> None:
    async def main() -> None:
        async with AsyncCluster(*address) as client, anyio.create_task_group() as group:
            await client.delete("for ever")
            found: list[Any] = []
            done = anyio.Event()

            async def wait() -> None:
                found.append(await client.blpop("for ever"))
                done.set()

            group.start_soon(wait)
            await anyio.sleep(0.05)
            with anyio.fail_after(20):
                assert await client.rpush("for ever", "came") == 1
            await done.wait()
            assert found == [(b"for ever", b"came")]

    anyio.run(main, backend=backend)


def test_script_is_reloaded_after_noscript(shell: str, scripted: tuple[str, int]) -> None:
    async def scenario(client: Any) -> None:
        await client.delete("scripted")
        add = (
            client._wrapped.register_script(SCRIPT) if shell == "blocking" else client.register_script(SCRIPT)
        )

        async def call(**options: Any) -> Any:
            return (
                add(["scripted"], [2], **options)
                if shell == "blocking"
                else await add(["scripted"], [2], **options)
            )

        assert await call() == 2
        assert await client.script_flush() is True
        assert await call() == 4
        digest = await client.script_load(SCRIPT)
        await client.script_flush()
        assert await client.evalsha(digest, 1, "scripted", 1) == 5
        await client.script_flush()
        async with client.pipeline() as pipe:
            pipe.evalsha(digest, 1, "scripted", 1)
            pipe.get("scripted")
            assert await pipe.execute() == [6, b"6"]
        with pytest.raises(NoScriptError):
            await client.evalsha("0" * 40, 0)

    shells.run(shell, scenario, scripted)


def test_registered_script_is_queued_in_an_empty_pipeline(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as client, client.pipeline() as pipe:
        client.delete("scripted")
        client.register_script(SCRIPT)(["scripted"], [5], client=pipe)
        assert client.get("scripted") is None
        assert pipe.execute() == [5]


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
@pytest.mark.parametrize("transaction", [False, True])
def test_result_of_a_cancelled_pipeline_is_reported_as_maybe_executed(backend: str, transaction: Any) -> None:
    received, may_reply = threading.Event(), threading.Event()

    def reply(command: list[bytes]) -> bytes:
        if command[0].startswith(b"INCR"):
            received.set()
            may_reply.wait(20)
        return OK

    async def main(node: tuple[str, int]) -> None:
        async with AsyncCluster(*node, timeout_s=60) as client, anyio.create_task_group() as group:
            pipe = client.pipeline(transaction)
            handles.append(pipe.incr("counter"))
            group.start_soon(pipe.execute)
            assert await anyio.to_thread.run_sync(received.wait, 20)
            group.cancel_scope.cancel()

    handles: list[Any] = []
    with ScriptedServer(reply) as server:
        server.slots = slots_reply(server.address)
        anyio.run(main, server.address, backend=backend)
        may_reply.set()
    with pytest.raises(UnansweredError, match="may have been executed"):
        handles[0].result()
