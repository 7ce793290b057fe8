"""Locks against real servers: mutual exclusion, increasing fencing tokens, and lost locks."""

from concurrent.futures import ThreadPoolExecutor

import anyio
import pytest
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import ClusterDownError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import AsyncLock, Lock, LockLostError, LockTimeoutError

BACKENDS = ("trio", "asyncio")


def test_lock_is_exclusive_and_fencing_tokens_increase(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        tokens, inside = [], []

        def work(_: int) -> None:
            lock = Lock(cluster, "one", ttl=60, wait=60)
            # Poll so rarely that a waiter times out unless the previous holder wakes it.
            lock._steps._wait_slice_ms = 60_000
            with lock as held:
                inside.append(1)
                assert len(inside) == 1
                tokens.append(held.token)
                held.check()
                inside.pop()

        with ThreadPoolExecutor(8) as pool:
            list(pool.map(work, range(40)))
        assert tokens == sorted(set(tokens))
        assert not cluster.exists("one")


def test_acquiring_a_held_lock_times_out(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster, Lock(cluster, "taken"):
        with pytest.raises(LockTimeoutError, match=f"{describe_key('taken')} is still held .* after 0 s"):
            Lock(cluster, "taken", wait=0).acquire()
        with pytest.raises(LockTimeoutError), Lock(cluster, "taken", wait=0.05):
            pass


def test_lock_is_renewed_while_held_and_expires_when_abandoned(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        with Lock(cluster, "long", ttl=3) as held:
            first_ms = held.until_ms
            wait_until(lambda: held.until_ms > first_ms, "a renewal")
            held.check()
        abandoned = Lock(cluster, "long", ttl=0.2).acquire()  # never renewed or released
        assert Lock(cluster, "long").acquire().token > abandoned.token


def test_lost_lock_raises_lock_lost_error(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        with (
            pytest.raises(LockLostError, match="expired or was deleted while it was held"),
            Lock(cluster, "lost"),
        ):
            cluster.delete("lost")
        lock = Lock(cluster, "lost")
        held = lock.acquire()
        cluster.set("lost", "another's")
        with pytest.raises(LockLostError):
            lock.renew(held)
        with pytest.raises(LockLostError):
            held.check()
        assert cluster.get("lost") == b"another's"


def test_exception_in_the_block_propagates_and_releases_the_lock(scripted: tuple[str, int]) -> None:
    with Cluster(*scripted) as cluster:
        with pytest.raises(KeyError), Lock(cluster, "error"):
            raise KeyError
        with Lock(cluster, "error", wait=0):
            pass


@pytest.mark.parametrize("backend", BACKENDS)
def test_an_async_block_is_cancelled_when_its_lock_is_lost(scripted: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*scripted) as cluster:

            async def lose() -> None:
                async with AsyncLock(cluster, "lost-" + backend, ttl=0.1):
                    await cluster.delete("lost-" + backend)
                    await anyio.sleep_forever()

            with pytest.raises(LockLostError):
                await lose()
            with pytest.raises(KeyError):
                async with AsyncLock(cluster, "lost-" + backend):
                    raise KeyError

    anyio.run(main, backend=backend)


@pytest.mark.parametrize("backend", BACKENDS)
def test_async_block_is_cancelled_when_the_lock_expires_during_an_outage(
    scripted: tuple[str, int], backend: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def fail_to_renew(*_args: object) -> None:
        raise ClusterDownError("CLUSTERDOWN")

    async def hold() -> None:
        async with AsyncCluster(*scripted) as cluster, AsyncLock(cluster, "outage-" + backend, ttl=0.1):
            with anyio.fail_after(30):
                await anyio.sleep_forever()

    monkeypatch.setattr(AsyncLock, "renew", fail_to_renew)
    with pytest.raises(LockLostError):
        anyio.run(hold, backend=backend)


@pytest.mark.parametrize("backend", BACKENDS)
def test_cancelled_task_releases_the_lock(scripted: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*scripted) as cluster:
            held = anyio.Event()

            async def hold() -> None:
                async with AsyncLock(cluster, backend + "cancel"):
                    held.set()
                    await anyio.sleep_forever()

            async def wait() -> None:
                async with AsyncLock(cluster, backend + "cancel"):
                    raise AssertionError("acquired a lock that another task holds")

            async with anyio.create_task_group() as group:
                group.start_soon(hold)
                await held.wait()
                group.start_soon(wait)
                await anyio.wait_all_tasks_blocked()
                group.cancel_scope.cancel()
            async with AsyncLock(cluster, backend + "cancel", wait=0):
                pass

    anyio.run(main, backend=backend)
