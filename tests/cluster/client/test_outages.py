"""During a cache outage, a service can still start and its calls do not block for long."""

import functools
import signal
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import anyio
import pytest
from client_servers.valkey import StandaloneValkey
from support.ports import free_port
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, ClusterError
from pycluster.client.errors import ResponseError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import (
    AsyncCache,
    AsyncLock,
    AsyncSlidingWindow,
    Cache,
    Lock,
    LockTimeoutError,
    RateLimitedError,
    SlidingWindow,
    TokenBucket,
)

BACKENDS = ("trio", "asyncio")


@pytest.fixture
def valkey() -> Iterator[StandaloneValkey]:
    with StandaloneValkey() as standalone:
        yield standalone


def test_threads_block_only_once_during_an_outage(
    valkey: StandaloneValkey, restore_outage_budget: Callable[[], None]
) -> None:
    with Cluster(*valkey.address) as cluster:
        cache = Cache(cluster)

        @cache.cached(ttl=60)
        def price(number: int) -> int:
            return number

        assert price(0) == 0
        restore_outage_budget()
        valkey.server.stop()
        waited_s: list[float] = []

        def work(thread: int) -> None:
            for call in range(50):
                start_s = time.monotonic()
                assert price(thread * 100 + call + 1) == thread * 100 + call + 1
                waited_s.append(time.monotonic() - start_s)

        threads = [threading.Thread(target=work, args=(number,)) for number in range(4)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        # Each thread may hit the outage once, and one more call may probe for recovery.
        assert sum(one > 0.5 for one in waited_s) <= 5


@pytest.mark.parametrize("backend", BACKENDS)
def test_service_starts_during_an_outage(backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster("127.0.0.1", port) as cluster, AsyncCache(cluster) as cache:
            with anyio.fail_after(10):
                for number in range(100):
                    loader = functools.partial(async_identity, number)
                    assert await cache.get_or_load(f"{number}", loader, 60) == number
                limit = AsyncSlidingWindow(cluster, "a", limit=1, period=60, outage="allow")
                assert await limit.allow()
                async with AsyncLock(cluster, "a", outage="allow") as held:
                    assert held.token == 0
            with pytest.raises(ClusterError, match="refused"):
                await cluster.get("k")

    port = free_port()
    anyio.run(main, backend=backend)


async def async_identity(value: int) -> int:
    return value


def test_cache_is_used_again_after_the_server_recovers(
    valkey: StandaloneValkey, restore_outage_budget: Callable[[], None]
) -> None:
    with Cluster(*valkey.address) as cluster:
        cache = Cache(cluster)
        restore_outage_budget()
        valkey.server.stop()
        assert cache.get_or_load("a", lambda: 1, 60) == 1
        valkey.restart()
        wait_until(
            lambda: cache.get_or_load("a", lambda: 2, 60) == 2 and cache.get("a") == 2, "a stored value"
        )


def test_get_returns_the_default_and_fails_fast_during_an_outage(
    valkey: StandaloneValkey, restore_outage_budget: Callable[[], None]
) -> None:
    with Cluster(*valkey.address) as cluster:
        cache = Cache(cluster)
        cache.set("a", 1, 60)
        restore_outage_budget()
        valkey.server.process.send_signal(signal.SIGSTOP)
        start_s = time.monotonic()
        assert [cache.get("a", 7) for _ in range(50)] == [7] * 50
        assert time.monotonic() - start_s < 15  # the client's timeout is 30 s, and 50 probes would take 25 s
        valkey.server.process.send_signal(signal.SIGCONT)
        wait_until(lambda: cache.get("a") == 1, "the stored value")


def test_lock_bypassed_during_an_outage_logs_one_warning(
    caplog: pytest.LogCaptureFixture,
) -> None:
    with Cluster("127.0.0.1", free_port()) as cluster:
        caplog.clear()
        for lock in (Lock(cluster, "a"), cluster.lock("b")):
            with pytest.raises(ClusterError, match="refused"):
                lock.acquire()
        assert caplog.messages == []
        for _ in range(50):
            with Lock(cluster, "a", outage="allow") as held:
                assert held.token == 0
        (message,) = caplog.messages
        assert f"the cluster is unavailable for {describe_key('a')}" in message


def test_limiters_and_locks_follow_their_outage_policy() -> None:
    with Cluster("127.0.0.1", free_port()) as cluster:
        limits: dict[str, Any] = {
            outage: SlidingWindow(cluster, "a", limit=1, period=1, outage=outage)
            for outage in ("allow", "refuse", "raise")
        }
        assert [bool(limits[outage].allow()) for outage in ("allow", "allow", "refuse")] == [
            True,
            True,
            False,
        ]
        with pytest.raises(RateLimitedError):
            limits["refuse"].require()
        with pytest.raises(ClusterError, match="refused"):
            limits["raise"].allow()
        with Lock(cluster, "a", outage="allow") as held:
            held.check()
        with pytest.raises(LockTimeoutError, match="the cluster is unavailable"):
            Lock(cluster, "a", outage="refuse").acquire()
        with pytest.raises(UsageError, match=r"outage 'ignore'.* raise, allow, refuse"):
            TokenBucket(cluster, "a", rate=1, size=1, outage="ignore")  # type: ignore[arg-type]


@pytest.mark.parametrize("code", ["OOM", "MISCONF", "NOREPLICAS"])
def test_refused_writes_follow_the_outage_policy_and_hits_stay_hits(
    valkey: StandaloneValkey, code: str
) -> None:
    with Cluster(*valkey.address) as cluster:
        cache = Cache(cluster)
        assert cache.get_or_load("hit", lambda: "cached", ttl=60) == "cached"
        refuse_writes(cluster, code)
        for outage, is_allowed in (("allow", True), ("refuse", False)):
            options: dict[str, Any] = {"outage": outage}
            assert SlidingWindow(cluster, "w", limit=1, period=60, **options).allow().allowed is is_allowed
            assert TokenBucket(cluster, "b", rate=1, size=1, **options).allow().allowed is is_allowed
        with Lock(cluster, "job", outage="allow") as held:
            assert held.token == 0
        with pytest.raises(LockTimeoutError):
            Lock(cluster, "job", outage="refuse").acquire()
        with pytest.raises(ResponseError, match=code):
            Lock(cluster, "job").acquire()
        assert cache.get_or_load("miss", lambda: "loaded", ttl=60) == "loaded"
        assert cache.get_or_load("hit", lambda: "loaded", ttl=60) == "cached"


def refuse_writes(cluster: Cluster[bytes], code: str) -> None:
    """Put a standalone server into the state in which it answers writes with the error ``code``."""
    if code == "OOM":
        cluster.config_set("maxmemory", 1)
    elif code == "NOREPLICAS":
        cluster.config_set("min-replicas-to-write", 1)
    else:
        cluster.config_set("save", "3600 1")
        (directory,) = cluster.config_get("dir").values()
        Path(directory, "dump.rdb").mkdir()  # a snapshot cannot replace a directory
        cluster.execute_command("BGSAVE")
        wait_until(lambda: cluster.info("persistence")["rdb_last_bgsave_status"] == "err", "a failed save")
