"""Uses each dependency of the client against the server at the URL in the first argument."""

import asyncio
import sys

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, AsyncLock, AsyncNearCache, Cache

VALUE = {"sizes": (1, 2), "text": "compressible " * 1_000}


def use_blocking_client(url: str, protocol: int) -> None:
    with Cluster.from_url(url, protocol=protocol, timeout_s=60) as cluster:
        cluster.hset("hash", mapping={"a": 1.5})
        assert cluster.hgetall("hash") == {b"a": b"1.5"}
        cluster.sadd("set", "a")
        assert cluster.smembers("set") == {b"a"}
        cache = Cache(cluster, serializer="msgpack")
        cache.set("value", VALUE, ttl=600)
        assert cache.get("value") == VALUE
        assert cluster.strlen("value") < 1_000
        with cluster.dedicated(protocol=3) as connection:
            connection.execute("CLIENT", "TRACKING", "ON")
            connection.execute("GET", "tracked")
            cluster.set("tracked", 1)
            assert connection.next_push(60) == [b"invalidate", [b"tracked"]]


async def use_async_client(url: str) -> None:
    async def load() -> int:
        return 7

    cluster = AsyncCluster.from_url(url, timeout_s=60)
    near = AsyncNearCache(cluster, hot_reads=0)
    async with cluster, near, AsyncCache(cluster, near=near) as cache, AsyncLock(cluster, "lock", ttl=600):
        assert (
            await asyncio.gather(*(cache.get_or_load("loaded", load, ttl=600) for _ in range(3))) == [7] * 3
        )
        assert await cluster.mget(["tracked", "missing"]) == [b"1", None]


if __name__ == "__main__":
    use_blocking_client(sys.argv[1], protocol=2)
    use_blocking_client(sys.argv[1], protocol=3)
    asyncio.run(use_async_client(sys.argv[1]))
