"""Connection pools with threads, tasks and forked children, pipeline limits, and closing a client."""

import contextlib
import os
import threading
from typing import Any

import anyio
import pytest
from client_servers import shells
from client_servers.scripted import ScriptedServer, reply_sequence
from support.accelerator import both_implementations
from support.forks import FORKS
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import (
    ClosedError,
    DeadlineExceededError,
    PipelineFullError,
)


def test_closed_client_raises_closed_error(shell: str) -> None:
    async def scenario(client: Any) -> None:
        assert await client.ping() is True
        await (client.close() if shell == "blocking" else client.aclose())
        with pytest.raises(ClosedError):
            await client.get("k")
        async with client.pipeline(raise_on_error=False) as pipe:
            pipe.get("k")
            with pytest.raises(ClosedError):
                await pipe.execute()

    with ScriptedServer(reply_sequence(b"+PONG\r\n")) as server:
        shells.run(shell, scenario, server.address)


def test_close_aborts_commands_in_retry_backoff() -> None:
    errors: list[Exception] = []

    def get_until_closed() -> None:
        try:
            client.get("k")
        except ClosedError as exc:
            errors.append(exc)

    with ScriptedServer(reply_sequence(b"-CLUSTERDOWN The cluster is down\r\n")) as server:
        client = Cluster(*server.address, timeout_s=60)
        thread = threading.Thread(target=get_until_closed)
        thread.start()
        wait_until(lambda: len(server.received) > 3, "several retries")
        client.close()
        thread.join(5)
        assert len(errors) == 1


@both_implementations
def test_pipeline_depth_is_limited(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pipeline() as pipe:
            for _ in range(3):
                pipe.get("k")
            with pytest.raises(PipelineFullError):
                pipe.get("k")
            assert await pipe.execute() == [b"v"] * 3

    with ScriptedServer(reply_sequence(b"+v\r\n")) as server:
        shells.run(shell, scenario, server.address, pipeline_depth_max=3)


def test_unexecuted_pipeline_commands_are_discarded_on_exit(shell: str) -> None:
    async def scenario(client: Any) -> None:
        async with client.pipeline() as pipe:
            pipe.get("k")
        assert await pipe.execute() == []

    with ScriptedServer(reply_sequence(b"+v\r\n")) as server:
        shells.run(shell, scenario, server.address)
        assert server.received == []


def test_threads_share_a_bounded_number_of_connections() -> None:
    with (
        ScriptedServer(reply_sequence(b"+v\r\n")) as server,
        Cluster(*server.address, pool_size_max=2) as client,
    ):
        threads = [threading.Thread(target=lambda: [client.get("k") for _ in range(50)]) for _ in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(server.received) == 400
        assert server.connections <= 2


def test_waiting_for_a_free_connection_respects_the_timeout() -> None:
    with ScriptedServer(reply_sequence(b"")) as server, Cluster(*server.address, pool_size_max=1) as client:
        holder = threading.Thread(target=_take_the_only_connection, args=(client,))
        holder.start()
        wait_until(lambda: len(server.received) == 1, "the first command")
        with pytest.raises(DeadlineExceededError, match="free connection") as caught:
            client.execute("GET", "k", timeout_s=0.1)
        assert not caught.value.maybe_executed
        server.push(b"+v\r\n")
        holder.join()


def _take_the_only_connection(client: Cluster[bytes]) -> None:
    assert client.execute("GET", "first") == b"v"


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_tasks_share_a_bounded_number_of_connections(backend: str) -> None:
    async def main() -> None:
        async def work() -> None:
            for _ in range(25):
                assert await client.get("k") == b"v"

        client = AsyncCluster(*server.address, pool_size_max=2)
        async with client, anyio.create_task_group() as group:
            for _ in range(8):
                group.start_soon(work)

    with ScriptedServer(reply_sequence(b"+v\r\n")) as server:
        anyio.run(main, backend=backend)
        assert len(server.received) == 200
        assert server.connections <= 2


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_reply_to_a_cancelled_command_is_not_returned_to_the_next_command(backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*server.address) as client:
            async with anyio.create_task_group() as group:
                group.start_soon(client.get, "late")
                while not server.received:  # noqa: ASYNC110 - the server's thread sets no event of this loop
                    await anyio.sleep(0.01)
                group.cancel_scope.cancel()
            server.script = reply_sequence(b"+late\r\n+mine\r\n")
            assert await client.get("k") == b"mine"

    with ScriptedServer(reply_sequence(b"")) as server:
        anyio.run(main, backend=backend)
        assert server.connections == 2


@pytest.mark.parametrize("fork", FORKS)
def test_forked_child_opens_its_own_connections(fork) -> None:
    with ScriptedServer(reply_sequence(b"+v\r\n")) as server, Cluster(*server.address) as client:
        assert client.get("k") == b"v"
        child = fork()
        if child == 0:
            # The child must never return into pytest, so it reports only through its exit status.
            status = 1
            with contextlib.suppress(BaseException):
                status = 0 if client.get("k") == b"v" else 2
            os._exit(status)
        assert os.waitpid(child, 0)[1] == 0
        assert client.get("k") == b"v"
        assert server.connections == 2
