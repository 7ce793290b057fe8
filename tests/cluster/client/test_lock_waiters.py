"""Callers that wait for a lock or a load: their order, their connections, and the holder's renewal."""

import asyncio
import contextlib
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import anyio
import pytest
from client_servers.valkey import send_command
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncLock, Cache, Lock, LockLostError
from pycluster.client.patterns.drivers.renewer import RENEWER
from pycluster.client.patterns.locks import locking
from pycluster.client.patterns.steps import waiters
from pycluster.client.patterns.steps.steps import Send, blocking_request
from pycluster.supervisor.testing.local_cluster import LocalCluster


def patient(lock: Any) -> Any:
    """Make a waiter time out unless a release wakes it."""
    lock._steps._wait_slice_ms = 600_000
    return lock


def waiting_count(client: Any) -> int:
    state = waiters._BY_CLIENT[client]
    return sum(len(queue) for key, queue in state._queues.copy().items() if waiters._POLL_QUEUE not in key)


def polling_count(client: Any) -> int:
    queues = waiters._BY_CLIENT[client]._queues.copy()
    return sum(len(queue) for key, queue in queues.items() if waiters._POLL_QUEUE in key)


def blocked_count(client: Cluster[bytes]) -> int:
    infos = (send_command(node, "INFO", "clients") for node in client.primaries)
    return sum(int(info.partition(b"blocked_clients:")[2].split()[0]) for info in infos)


def test_threads_get_the_lock_in_order_of_arrival(scripted: tuple[str, int]) -> None:
    order: list[bool] = []

    def work(number: int) -> None:
        with patient(Lock(cluster, "fifo", ttl=600, wait=60)):
            order.append(cluster.incr("fifo:count") - 1 == number)

    with Cluster(*scripted, pool_size_max=1) as cluster, ThreadPoolExecutor(30) as pool:
        with Lock(cluster, "fifo", ttl=600):
            futures = []
            for number in range(30):
                futures.append(pool.submit(work, number))
                wait_until(lambda: waiting_count(cluster) == len(futures), "the waiter")
            wait_until(lambda: blocked_count(cluster) == 1, "only the first waiter to block")
        for future in futures:
            future.result()
        assert order == [True] * 30
        assert not waiters._BY_CLIENT[cluster]._queues


@pytest.mark.parametrize(("backend", "lock_count"), [("asyncio", 1), ("asyncio", 300), ("trio", 300)])
def test_hundreds_of_waiters_need_few_connections(
    pycluster_cluster: LocalCluster, backend: str, lock_count: int
) -> None:
    names, entered = [f"many:{backend}:{lock_count}:{number}" for number in range(lock_count)], []

    async def work(cluster: AsyncCluster[bytes], name: str) -> None:
        async with patient(AsyncLock(cluster, name, ttl=600, wait=60)):
            entered.append(name)

    async def main() -> None:
        async with AsyncCluster(*pycluster_cluster.address) as cluster, anyio.create_task_group() as group:
            for number in range(300):
                group.start_soon(work, cluster, names[number % lock_count])
            await anyio.wait_all_tasks_blocked()
            with anyio.fail_after(60):
                while polling_count(cluster) < lock_count - waiters.BLOCKED_MAX:  # noqa: ASYNC110
                    await anyio.sleep(0.01)
            assert blocked_count(other) <= waiters.BLOCKED_MAX
            for lock, held in holders:
                lock.release(held)

    with Cluster(*pycluster_cluster.address) as other:
        holders = [(lock := Lock(other, name, ttl=600), lock.acquire()) for name in names]
        started_s = time.monotonic()
        anyio.run(main, backend=backend)
    assert len(entered) == 300
    assert time.monotonic() - started_s < 60, "a waiter has missed its release"


def test_holder_that_acquires_again_yields_to_the_woken_waiter(
    scripted: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(locking, "TURN_MS", 600_000)
    with Cluster(*scripted) as one, Cluster(*scripted) as two:
        greedy = Lock(one, "turn", ttl=600, wait=60)
        held = greedy.acquire()
        slow = Lock(two, "turn", ttl=10, wait=60)._steps.acquire()

        def advance(steps: Any, step: Any) -> Any:
            assert isinstance(step, Send)
            return steps.send(two.run(step.request))

        pop = advance(slow, next(slow))
        greedy.release(held)
        attempt = advance(slow, pop)
        again = greedy._steps.acquire()
        assert advance(again, next(again)).request.args[0] == "BLPOP"
        with pytest.raises(StopIteration):
            advance(slow, attempt)


def test_overtaken_waiter_blocks_although_other_waiters_must_poll() -> None:
    state, request = (
        waiters.Waiters(threading.Event),
        blocking_request("BLPOP", "k", 60, key="k", block_ms=60_000),
    )
    idle = [state.wait_for_change(request, request) for _ in range(waiters.BLOCKED_MAX)]
    assert sum(isinstance(next(steps), Send) for steps in idle) < len(idle)
    assert isinstance(next(state.wait_for_change(request, request, is_overtaken=True)), Send)


def test_waiter_skips_a_caller_that_has_stopped(
    pycluster_cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(waiters, "HEARTBEAT_INTERVAL_MS", 10)
    with Cluster(*pycluster_cluster.address) as cluster:
        lock = Lock(cluster, "stopped", wait=600)
        lock._driver.waiters._head_timeout_ms = 10
        stopped = lock._steps.acquire()
        next(stopped)
        lock.release(lock.acquire())


def test_waiters_for_the_loads_of_many_caches_share_the_limit(
    pycluster_cluster: LocalCluster, long_holder_timeout: None
) -> None:
    loading, done = threading.Barrier(21), threading.Event()

    def load() -> int:
        loading.wait(60)
        done.wait(60)
        return 1

    with (
        Cluster(*pycluster_cluster.address) as one,
        Cluster(*pycluster_cluster.address) as two,
        ThreadPoolExecutor(40) as pool,
    ):
        keys = [f"stampede:{number}" for number in range(20)]
        futures = [pool.submit(Cache(one).get_or_load, key, load, 60) for key in keys]
        loading.wait(60)
        futures += [pool.submit(Cache(two).get_or_load, key, lambda: 2, 60) for key in keys]
        wait_until(lambda: polling_count(two) >= 20 - waiters.BLOCKED_MAX, "the waiters to poll")
        done.set()
        assert [future.result() for future in futures] == [1] * 40


def test_slow_renewal_delays_no_other_renewal() -> None:
    slow, quick, release = threading.Event(), threading.Semaphore(0), threading.Event()

    def hang(started: threading.Event) -> None:
        started.set()
        release.wait(600)

    try:
        RENEWER.start(slow, hang, 1)
        assert slow.wait(60)
        RENEWER.start(quick, threading.Semaphore.release, 1)
        assert all(quick.acquire(timeout=60) for _ in range(3))
    finally:
        RENEWER.stop(slow)
        RENEWER.stop(quick)
        release.set()


def test_lock_expires_after_its_thread_has_exited(pycluster_cluster: LocalCluster) -> None:
    with Cluster(*pycluster_cluster.address) as cluster:
        lock = Lock(cluster, "orphan", ttl=0.5, wait=60)
        thread = threading.Thread(target=lock.__enter__)
        thread.start()
        thread.join()
        lock.acquire()


@pytest.mark.parametrize("is_lost", [False, True])
def test_another_task_can_exit_the_block(pycluster_cluster: LocalCluster, is_lost: bool) -> None:
    async def main() -> None:
        async with AsyncCluster(*pycluster_cluster.address) as cluster:
            lock = AsyncLock(cluster, f"other-task:{is_lost}", ttl=600)
            held = await asyncio.create_task(lock.__aenter__())
            (renewal,) = (one for one in asyncio.all_tasks() if "_renew_block" in one.get_name())
            if is_lost:
                await cluster.delete(held.name)
            with pytest.raises(LockLostError) if is_lost else contextlib.nullcontext():
                await lock.__aexit__(None, None, None)
            assert not await cluster.exists(held.name)
            assert (await asyncio.wait([renewal], timeout=60))[0]

    asyncio.run(main())


def test_background_renewal_detects_a_lost_lock(pycluster_cluster: LocalCluster) -> None:
    def lose() -> None:
        with Lock(cluster, "deleted", ttl=1) as held:
            cluster.delete("deleted")
            wait_until(lambda: held.lost, "the renewal")

    with Cluster(*pycluster_cluster.address) as cluster, pytest.raises(LockLostError):
        lose()
