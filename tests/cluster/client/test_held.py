"""The object that a lock's block yields has the `extend` and `owned` of redis-py's locks."""

import asyncio
import pickle
import uuid

import anyio
import pytest
from client_servers.django_backend import url

from pycluster.client import AsyncCluster, Cluster, UsageError
from pycluster.client.patterns import AsyncLock, Lock, LockError, LockLostError
from pycluster.client.patterns.django import ClusterCache
from pycluster.supervisor.testing.local_cluster import LocalCluster


@pytest.fixture
def cache(pycluster_cluster: LocalCluster) -> ClusterCache:
    return ClusterCache(url(pycluster_cluster.address), {"KEY_PREFIX": uuid.uuid4().hex})


def minutes_left(cache: ClusterCache) -> int:
    return round(cache._client.ttl(cache.make_key("job")) / 60)


def test_block_extends_its_lock_and_detects_its_loss(cache: ClusterCache) -> None:
    with cache.lock("job", timeout=600) as held:
        assert (held.owned(), held.extend(600), minutes_left(cache)) == (True, True, 20)
        assert (held.extend(300, replace_ttl=True), minutes_left(cache)) == (True, 5)
    with cache.lock("job", timeout=600):
        assert held.owned() is False
        with pytest.raises(LockLostError):
            held.extend(600)
        assert minutes_left(cache) == 10


def test_renewed_lock_is_not_shortened_below_its_ttl(cache: ClusterCache) -> None:
    with Lock(cache._client, cache.make_key("job"), ttl=600) as held:
        assert (held.extend(1, replace_ttl=True), minutes_left(cache)) == (True, 10)


@pytest.mark.parametrize("backend", ["asyncio", "trio"])
def test_async_renewal_keeps_an_extension(
    pycluster_cluster: LocalCluster, cache: ClusterCache, backend: str
) -> None:
    async def main() -> None:
        async with AsyncCluster(*pycluster_cluster.address) as cluster:
            async with AsyncLock(cluster, cache.make_key("job"), ttl=1.5) as held:
                assert await held.extend(600) is True
                await anyio.sleep(0.6)  # outlasts the first renewal
                assert (await held.owned(), bool(held.owned()), minutes_left(cache)) == (True, True, 10)
            assert await held.owned() is False
            held.lost = True
            assert not held.owned()

    anyio.run(main, backend=backend)


def test_pickled_copy_can_release_the_lock(pycluster_cluster: LocalCluster) -> None:
    with Cluster(*pycluster_cluster.address) as cluster:
        lock = Lock(cluster, uuid.uuid4().hex, ttl=600)
        held = lock.acquire()
        copy = pickle.loads(pickle.dumps(held))
        with pytest.raises(LockError, match="has no client"):
            copy.owned()
        lock.release(copy)
        assert held.owned() is False


def test_token_of_the_caller_is_refused(cache: ClusterCache) -> None:
    async def acquire() -> None:
        await cache.alock("job").acquire(token="mine")

    with pytest.raises(UsageError, match="takes no token"):
        cache.lock("job").acquire(token="mine")
    with pytest.raises(UsageError, match="takes no token"):
        asyncio.run(acquire())
    assert cache.lock("job", timeout=60).acquire(blocking=False, token=None)
