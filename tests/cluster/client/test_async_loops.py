"""One async client serves many event loops, and its connections end with their owner."""

import asyncio
import gc
import ssl
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anyio
import pytest
from client_servers.scripted import ScriptedServer, echo, reply_sequence
from support.certificates import make_certificate
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until

from pycluster.client import AsyncCluster

BACKENDS = pytest.mark.parametrize("backend", ["asyncio", "trio"])
LARGE_KEY = "k" * 100_000
"""Too large for a multiplexed connection."""


async def read(client: AsyncCluster[bytes], *keys: str) -> None:
    for key in keys:
        assert await client.get(key) == key.encode()


def open_connections(server: ScriptedServer) -> int:
    return sum(connection.fileno() >= 0 for connection in server._open)


def test_successive_loops_in_new_threads_reuse_tls_connections(tmp_path: Path) -> None:
    certificate, key = make_certificate(tmp_path)
    with ScriptedServer(echo) as server, TcpProxy(server.address, (certificate, key)) as proxy:
        client = AsyncCluster(*proxy.address, ssl_context=ssl.create_default_context(cafile=certificate))
        for backend in ("asyncio", "asyncio", "trio", "trio", "asyncio"):
            with ThreadPoolExecutor(1) as thread:
                thread.submit(anyio.run, read, client, "a", LARGE_KEY, backend=backend).result()
        assert server.connections == 2
        client.abandon()
        wait_until(lambda: not open_connections(server), "the kept connections to close")


@BACKENDS
def test_loops_of_several_threads_share_a_client(backend: str) -> None:
    running = threading.Barrier(4, timeout=60)

    async def work(name: str) -> None:
        for number in range(5):
            await read(client, f"{name}:{number}")
            running.wait()

    def serve(name: str) -> None:
        for _ in range(5):
            anyio.run(work, name, backend=backend)

    with ScriptedServer(echo) as server, ThreadPoolExecutor(4) as threads:
        client = AsyncCluster(*server.address)
        list(threads.map(serve, "abcd"))
        assert server.connections <= 8
        anyio.run(client.aclose, backend=backend)
        wait_until(lambda: not open_connections(server), "all connections to close")


@BACKENDS
def test_next_loop_gets_no_connection_with_an_outstanding_reply_or_a_closed_peer(backend: str) -> None:
    async def cancel_a_read() -> None:
        async with anyio.create_task_group() as group:
            group.start_soon(client.get, "late")
            await anyio.to_thread.run_sync(wait_until, lambda: bool(server.received), "the command")
            group.cancel_scope.cancel()

    with ScriptedServer(reply_sequence(b"")) as server:
        client = AsyncCluster(*server.address, retries_max=0)
        anyio.run(cancel_a_read, backend=backend)
        server.script = echo
        anyio.run(read, client, "a", backend=backend)
        assert open_connections(server) <= 2
        server.break_connections()
        anyio.run(read, client, "b", backend=backend)


@pytest.mark.parametrize("is_closed", [True, False])
@pytest.mark.filterwarnings("ignore::ResourceWarning")
def test_ended_loops_and_their_connections_do_not_accumulate(is_closed: bool) -> None:
    loops: weakref.WeakSet[Any] = weakref.WeakSet()

    def serve() -> None:
        loops.add(loop := asyncio.new_event_loop())
        loop.run_until_complete(read(client, "a", LARGE_KEY))
        if is_closed:
            loop.close()

    with ScriptedServer(echo) as server:
        client = AsyncCluster(*server.address)
        for _ in range(30):
            with ThreadPoolExecutor(1) as thread:
                thread.submit(serve).result()
        wait_until(lambda: open_connections(server) <= 4, "the connections of ended loops to close")
        gc.collect()
        assert len(loops) <= 2


@BACKENDS
def test_unreferenced_client_closes_its_connections_in_a_running_loop(backend: str) -> None:
    async def main() -> None:
        await read(AsyncCluster(*server.address), "a", LARGE_KEY)
        await anyio.lowlevel.checkpoint()
        gc.collect()
        await anyio.to_thread.run_sync(wait_until, lambda: not open_connections(server), "no connections")

    with ScriptedServer(echo) as server:
        anyio.run(main, backend=backend)
