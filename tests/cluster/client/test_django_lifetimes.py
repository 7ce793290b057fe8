"""The Django backend's renewals and connections end with their owner, and a busy process is no outage."""

import asyncio
import gc
import itertools
import subprocess
import sys
import threading
import time
import uuid
import weakref
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import psutil
import pytest
from asgiref.sync import async_to_sync, sync_to_async
from client_servers.django_backend import url
from client_servers.interruptions import interrupt
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.errors import FREE_CONNECTION, DeadlineExceededError
from pycluster.client.patterns.django import ClusterCache, lock
from pycluster.client.patterns.drivers.deletion_queue import is_queued
from pycluster.client.patterns.drivers.renewer import RENEWER
from pycluster.supervisor.testing.local_cluster import LocalCluster

LOCK_TTL_S = 2
PRELOADED_WORKER = """
import sys
from django.conf import settings
from pycluster.client.patterns.django import ClusterCache

settings.configure()
params = {"KEY_PREFIX": sys.argv[2], "OPTIONS": {"pool_size_max": 2, "timeout_s": 60, "near_cache": True}}
report_lock = ClusterCache(sys.argv[1], params).lock("report")

from gevent import monkey; monkey.patch_all()
from gevent.pool import Pool

def view(number):
    cache = ClusterCache(sys.argv[1], params)
    assert not report_lock.owned()
    assert report_lock.acquire()
    cache.set("visits", cache.get("visits", 0) + 1)
    report_lock.release()
    return cache.get_or_set("key", "value")

assert Pool(20).map(view, range(20)) == ["value"] * 20
assert ClusterCache(sys.argv[1], params).get("visits") == 20
"""


@pytest.fixture
def cache(pycluster_cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch) -> ClusterCache:
    """A backend with its own clients and keys."""
    monkeypatch.setattr(lock, "LOCK_TTL_DEFAULT_S", LOCK_TTL_S)
    name = uuid.uuid4().hex
    options = {"client_name": name, "ignore_exceptions": True}
    return ClusterCache(url(pycluster_cluster.address), {"KEY_PREFIX": name, "OPTIONS": options})


def is_renewed(held: Any) -> bool:
    return any(reference() is held for reference in RENEWER._jobs.copy())


@pytest.mark.parametrize("is_async", [False, True])
def test_lock_without_timeout_is_renewed_until_its_holder_exits(cache: ClusterCache, is_async: bool) -> None:
    async def hold_in_task() -> None:
        assert await cache.alock("job").acquire()
        outlast_ttl()

    def hold() -> None:
        assert cache.lock("job").acquire()
        outlast_ttl()

    def outlast_ttl() -> None:
        gc.collect()
        end_s = time.monotonic() + 1.2 * LOCK_TTL_S
        wait_until(lambda: not cache.lock("job").locked() or time.monotonic() > end_s, "the first TTL's end")
        assert not cache.lock("job").acquire(blocking=False)

    with ThreadPoolExecutor(1) as holder:
        holder.submit(lambda: asyncio.run(hold_in_task()) if is_async else hold()).result()
    wait_until(lambda: not cache.lock("job").locked(), "the lock's expiry")


@pytest.mark.parametrize("is_cancelled", [False, True])
@pytest.mark.parametrize("is_async", [False, True])
def test_renewal_ends_with_the_task_that_has_dropped_its_lock(
    cache: ClusterCache, is_async: bool, is_cancelled: bool
) -> None:
    references: list[Any] = []

    async def hold(acquired: asyncio.Event, finish: asyncio.Event) -> None:
        references.append(
            weakref.ref(await cache.alock("job").acquire() if is_async else cache.lock("job").acquire())
        )
        acquired.set()
        await finish.wait()

    async def main() -> None:
        acquired, finish = asyncio.Event(), asyncio.Event()
        task = asyncio.create_task(hold(acquired, finish))
        await acquired.wait()
        gc.collect()
        assert is_renewed(references[0]())
        task.cancel() if is_cancelled else finish.set()
        await asyncio.wait([task])
        gc.collect()
        assert references[0]() is None

    asyncio.run(main())


def test_lock_object_keeps_the_lock_that_a_finished_task_or_thread_has_acquired(cache: ClusterCache) -> None:
    async def main() -> None:
        one, two, three = cache.alock("one"), cache.alock("two"), cache.lock("three", thread_local=False)
        await asyncio.gather(one.acquire(), asyncio.wait_for(two.acquire(), 60))
        with ThreadPoolExecutor(1) as executor:
            await sync_to_async(three.acquire, thread_sensitive=False, executor=executor)()
        gc.collect()
        assert all(is_renewed(job._ownership.held) for job in (one, two, three))
        await one.release()
        await two.release()
        three.release()

    asyncio.run(main())


def test_lock_without_blocking_timeout_waits_without_a_limit(cache: ClusterCache) -> None:
    assert cache.lock("job")._steps._wait_ms > 365 * 86_400_000


@pytest.mark.parametrize("method", ["acquire", "release"])
def test_exception_at_any_instruction_leaves_no_renewal(cache: ClusterCache, method: str) -> None:
    unstoppable = []
    for step in itertools.count(1):
        job = cache.lock(f"{method}{step}")
        if method == "release":
            job.acquire()
        if not interrupt(getattr(job, method), step, lock.__file__):
            break
        if (held := job._ownership.held) is not None and is_renewed(held):
            unstoppable.append(step)
            job.release()
    if method == "acquire":
        job.release()
    # No handler covers a function's first instruction or its return, which count as the caller's.
    assert step > 30
    assert unstoppable in ([], [1], [step - 1])


def test_cancelled_release_leaves_no_renewal(cache: ClusterCache) -> None:
    async def main() -> None:
        job = cache.alock("job")
        held = await job.acquire()
        assert is_renewed(held)
        release = asyncio.create_task(job.release())
        await asyncio.sleep(0)
        release.cancel()
        await asyncio.wait([release])
        assert not is_renewed(held)

    asyncio.run(main())


def test_worker_that_gevent_patches_after_the_preload_serves_requests(
    pycluster_cluster: LocalCluster,
) -> None:
    command = [sys.executable, "-c", PRELOADED_WORKER, url(pycluster_cluster.address), uuid.uuid4().hex]
    done = subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)
    assert done.returncode == 0, done.stderr[-2_000:]


def test_async_views_under_wsgi_reuse_their_connection(cache: ClusterCache) -> None:
    async def view() -> Any:
        await cache.aset("a", 1)
        return await cache._aclient.execute("CLIENT", "ID", node=cache._aclient._seeds[0])

    def serve() -> Any:
        client_id = async_to_sync(view)()
        cache.close()
        return client_id

    serve()
    assert len({serve() for _ in range(5)}) == 1


def run_in_thread(view: Callable[[], Any]) -> None:
    thread = threading.Thread(target=lambda: asyncio.run(view()))
    thread.start()
    thread.join()


def run_in_unclosed_loop(view: Callable[[], Any]) -> None:
    asyncio.new_event_loop().run_until_complete(view())


@pytest.mark.filterwarnings("ignore::ResourceWarning")
@pytest.mark.parametrize("run", [run_in_thread, run_in_unclosed_loop])
@pytest.mark.parametrize(
    "count", [150, pytest.param(10_000, marks=pytest.mark.extended("the same test with fewer loops"))]
)
def test_short_lived_loops_and_threads_leak_no_descriptors_or_objects(
    cache: ClusterCache, run: Callable[[Callable[[], Any]], None], count: int
) -> None:
    @cache.cached(60, key="cached")
    async def cached() -> int:
        return 1

    async def view() -> None:
        cache.set("a", 1)
        results.add((await cache.aget("a"), await cached()))

    def usage_after(loops: int) -> tuple[int, int]:
        for _ in range(loops):
            run(view)
        gc.collect()
        run(view)
        gc.collect()
        return psutil.Process().num_fds(), len(gc.get_objects())

    results: set[tuple[int, int]] = set()
    descriptors, objects = usage_after(20)
    descriptors_after, objects_after = usage_after(count)
    assert results == {(1, 1)}
    assert descriptors_after <= descriptors + 5
    assert objects_after <= objects + 1_000


def test_local_timeout_is_suppressed_but_admits_nobody(
    cache: ClusterCache, monkeypatch: pytest.MonkeyPatch
) -> None:
    def time_out(*_: object) -> None:
        raise DeadlineExceededError(FREE_CONNECTION, None, maybe_executed=False)

    for method in ("run", "run_each"):
        monkeypatch.setattr(Cluster, method, time_out)
    assert (cache.add("mutex", 1), cache.delete("a"), cache.has_key("a")) == (False, False, False)
    with pytest.raises(DeadlineExceededError):
        cache.lock("job", outage="allow").acquire()
    assert (is_queued(cache._client, cache.make_key("a")), cache._client.breaker.is_open) == (True, False)
