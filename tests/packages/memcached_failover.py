"""Measures the downtime that memcached clients see when the primary behind their port is killed.

The result depends on machine load, so this file runs only when named explicitly:
`pytest -s tests/packages/memcached_failover.py`.
"""

import asyncio
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor

import aiomcache
import memcache
import pylibmc
import pymemcache
import pytest
from aiomcache.pool import Connection
from packages.memcached_server import MemcachedCluster
from pymemcache.client.hash import HashClient
from support.waiting import wait_until

GAP_S_MAX = 0.5


@pytest.fixture(scope="module")
def cluster() -> Iterator[MemcachedCluster]:
    with MemcachedCluster() as running:
        yield running


Store = Callable[[str], object]
"""Stores a value and returns a true value on success."""


def use_pymemcache(port: int) -> Store:
    client = pymemcache.Client(("127.0.0.1", port))
    return lambda value: client.set("pymemcache", value, noreply=False)


def use_several_hosts(port: int) -> Store:
    # With the default `retry_timeout`, the client skips a server for one second after a lost connection.
    client = HashClient([("127.0.0.1", port), ("localhost", port)], use_pooling=True, retry_timeout=0)
    return lambda value: client.set("several", value, noreply=False)


def use_pylibmc(port: int) -> Store:
    client = pylibmc.Client([f"127.0.0.1:{port}"])
    return lambda value: client.set("pylibmc", value)


def use_python_memcached(port: int) -> Store:
    client = memcache.Client([f"127.0.0.1:{port}"], dead_retry=0)
    return lambda value: client.set("python-memcached", value)


class PatchedClient(aiomcache.Client):
    """Works around aiomcache 0.8.2, which busy-loops forever if the connection closes before the reply."""

    async def _execute_simple_command(self, conn: Connection, raw_command: bytes) -> bytes:
        conn.writer.write(raw_command)
        line = await conn.reader.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionResetError("the connection closed before the reply")
        return line[:-2]


def use_aiomcache(port: int) -> Store:
    loop = asyncio.new_event_loop()
    client = PatchedClient("127.0.0.1", port)
    return lambda value: loop.run_until_complete(client.set(b"aiomcache", value.encode()))


CLIENTS = (use_pymemcache, use_several_hosts, use_pylibmc, use_python_memcached, use_aiomcache)


def test_all_memcached_clients_recover_quickly_after_a_failover(cluster: MemcachedCluster) -> None:
    stop = threading.Event()
    last_success_s = {connect.__name__: 0.0 for connect in CLIENTS}

    def write(connect: Callable[[int], Store]) -> float:
        """Write continuously, and return the longest gap between two successful writes."""
        store, longest_s, succeeded_s = connect(cluster.port), 0.0, time.monotonic()
        while not stop.is_set():
            try:
                is_stored = store("value")
            except Exception:
                # A connected client gets an error when the primary dies, which counts as downtime.
                is_stored = False
            if is_stored:
                now_s = time.monotonic()
                longest_s, succeeded_s = max(longest_s, now_s - succeeded_s), now_s
                last_success_s[connect.__name__] = now_s
            else:
                time.sleep(0.001)
        return max(longest_s, time.monotonic() - succeeded_s)

    with ThreadPoolExecutor(len(CLIENTS)) as pool:
        gaps = {connect.__name__: pool.submit(write, connect) for connect in CLIENTS}
        try:
            # Failover is deliberately delayed if a primary dies within three seconds of starting.
            with cluster.wait_for_replica() as primary:
                wait_until(
                    lambda: primary.info("server")["uptime_in_seconds"] > 3,
                    "the primary to be up for three seconds",
                )
            cluster.kill_primary()
            cluster.wait_for_replica().close()
            recovered_s = time.monotonic()
            wait_until(
                lambda: min(last_success_s.values()) > recovered_s, "a successful write from every client"
            )
        finally:
            stop.set()
    longest_s = {name: gap.result() for name, gap in gaps.items()}
    print({name: f"{1_000 * gap_s:.0f} ms" for name, gap_s in longest_s.items()})
    assert max(longest_s.values()) < GAP_S_MAX, longest_s
