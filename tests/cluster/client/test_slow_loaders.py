"""Results of slow loaders are cached, and a loader that dies does not block other callers for long."""

import multiprocessing
import os
import signal
import threading
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import pytest
from client_servers.valkey import ValkeyCluster, send_command
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache
from pycluster.client.patterns.cache.loading.load_locks import HOLDER_TIMEOUT_MS

pytestmark = pytest.mark.extended

FORKED = multiprocessing.get_context("fork")


class NoReportError(LookupError):
    """The exception raised by the loaders in these tests."""

    def __init__(self, name: str, *, code: int) -> None:
        super().__init__(f"{name} has none")
        self.code = code


def test_result_is_cached_even_if_loading_exceeds_load_timeout(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        calls = []

        @Cache(cluster).cached(ttl=60, ignore=["calls"], load_timeout=0.05)
        def report() -> str:
            calls.append(1)
            time.sleep(0.15)
            return "figures"

        assert [report(), report()] == ["figures"] * 2
        assert len(calls) == 1


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_result_is_cached_even_if_loading_exceeds_load_timeout(
    address: tuple[str, int], backend: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    # Postpone only the cancellation at twice the load timeout, which a stall could otherwise reach.
    original = anyio.move_on_after
    monkeypatch.setattr(anyio, "move_on_after", lambda delay_s: original(60 if delay_s == 0.4 else delay_s))

    async def main() -> None:
        async with AsyncCluster(*address) as cluster:
            calls = []

            @AsyncCache(cluster, prefix=backend).cached(ttl=60, ignore=["calls"], load_timeout=0.2)
            async def report() -> str:
                calls.append(1)
                await anyio.sleep(0.25)
                return "figures"

            assert [await report(), await report()] == ["figures"] * 2
            assert len(calls) == 1

    anyio.run(main, backend=backend)


def _in_processes(count: int, work: Callable[[Any], None]) -> list[Any]:
    """Run `work` in `count` concurrent processes, and return the item that each puts in the queue."""
    results = FORKED.Queue()
    processes = [FORKED.Process(target=work, args=(results,)) for _ in range(count)]
    for process in processes:
        process.start()
    found = [results.get(timeout=30) for _ in processes]
    for process in processes:
        process.join()
    return found


def _cache_with_long_waits(cluster: Cluster[bytes]) -> Cache:
    """Return a cache whose waiters stay in one blocking command, where `_wait_for_waiters` counts them."""
    cache = Cache(cluster)
    cache._read_through.load_locks._wait_slice_s = 60
    return cache


def _wait_for_waiters(cluster: Cluster[bytes], key: str, count: int) -> None:
    node, line = cluster.primary_of(key), b"blocked_clients:%d" % count
    wait_until(lambda: line in send_command(node, "INFO", "clients").split(), "the other processes to wait")


def test_load_lock_is_renewed_while_the_loader_runs(valkey_cluster: ValkeyCluster) -> None:
    """The load takes longer than `HOLDER_TIMEOUT_MS`, after which waiters consider a silent holder dead."""
    with Cluster(*valkey_cluster.address) as cluster:
        cluster.delete("long", "long:calls")

        def load() -> int:
            time.sleep(HOLDER_TIMEOUT_MS / 1_000 + 1)
            return cluster.incr("long:calls")

        assert (
            _in_processes(3, lambda results: results.put(Cache(cluster).get_or_load("long", load, 60)))
            == [1] * 3
        )


@pytest.mark.usefixtures("long_holder_timeout")
def test_loader_exception_is_raised_in_waiting_processes(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cluster.delete("raising", "raising:calls")

        def load() -> int:
            cluster.incr("raising:calls")
            _wait_for_waiters(cluster, "raising", 3)
            raise NoReportError("ada", code=7)

        def work(results: Any) -> None:
            try:
                _cache_with_long_waits(cluster).get_or_load("raising", load, 60)
            except NoReportError as exc:
                results.put((str(exc), exc.code))

        assert _in_processes(4, work) == [("ada has none", 7)] * 4
        assert cluster.get("raising:calls") == b"1"


def test_waiter_takes_over_from_a_killed_loader_before_load_timeout(valkey_cluster: ValkeyCluster) -> None:
    with Cluster(*valkey_cluster.address) as cluster:
        cluster.delete("killed")
        reading, writing = os.pipe()

        def hang() -> None:
            os.write(writing, b".")
            threading.Event().wait()

        loader_process = FORKED.Process(target=lambda: Cache(cluster).get_or_load("killed", hang, 60))
        loader_process.start()
        os.read(reading, 1)
        with ThreadPoolExecutor(1) as pool:
            waiting = pool.submit(Cache(cluster).get_or_load, "killed", lambda: 1, 60)
            assert loader_process.pid is not None
            os.kill(loader_process.pid, signal.SIGKILL)
            start_s = time.monotonic()
            assert waiting.result() == 1
        assert time.monotonic() - start_s < 9  # load_timeout is 10 s
        loader_process.join()
        os.close(reading)
        os.close(writing)


@pytest.mark.usefixtures("long_holder_timeout")
def test_uncached_result_is_still_shared_with_all_waiters(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cluster.delete("none", "none:calls")

        def load() -> None:
            cluster.incr("none:calls")
            _wait_for_waiters(cluster, "none", 3)

        def work(results: Any) -> None:
            results.put(_cache_with_long_waits(cluster).get_or_load("none", load, 60, absent_ttl=0))

        assert _in_processes(4, work) == [None] * 4
        assert (cluster.get("none:calls"), cluster.exists("none")) == (b"1", 0)
