"""Near caches also cache keys that the servers report as hot across all clients."""

from collections.abc import Iterator
from contextlib import ExitStack

import anyio
import anyio.to_thread
import pytest
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncNearCache, NearCache
from pycluster.supervisor.testing.local_cluster import LocalCluster

HOT_READS = 100


def read_often(cluster: Cluster[bytes], key: str) -> None:
    """Read a key often enough to simulate the load of many processes."""
    with cluster.pipeline() as pipeline:
        for _ in range(2_000):
            pipeline.get(key)
        pipeline.execute()


@pytest.fixture(scope="module")
def cluster_address() -> Iterator[tuple[str, int]]:
    with LocalCluster(nodes=2, replicas=0) as cluster:
        yield cluster.address


def test_near_cache_caches_a_key_that_the_server_reports_as_hot(cluster_address: tuple[str, int]) -> None:
    with ExitStack() as stack:
        cluster, other = (stack.enter_context(Cluster(*cluster_address)) for _ in range(2))
        near = stack.enter_context(NearCache(cluster, hot_reads=HOT_READS, bound=0.4))
        other.set("shared", 1)

        def is_cached_locally() -> bool:
            read_often(other, "shared")
            # Far too few reads to make the key hot in this process alone.
            assert near.get("shared") == near.get("shared") == b"1"
            return len(near) == 1

        wait_until(is_cached_locally, "a near-cache entry")
        assert (near.counts.told, near.counts.silent) == (1, 0)
        other.set("shared", 2)
        wait_until(lambda: near.get("shared") == b"2", "the new value")


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_near_cache_caches_a_key_that_the_server_reports_as_hot(
    cluster_address: tuple[str, int], backend: str
) -> None:
    key = f"shared:{backend}"

    async def main() -> None:
        async with (
            AsyncCluster(*cluster_address) as cluster,
            AsyncNearCache(cluster, hot_reads=HOT_READS, bound=0.4) as near,
        ):
            with anyio.fail_after(30):
                while not len(near):
                    await anyio.to_thread.run_sync(read_often, other, key)
                    await near.get(key)
                    await near.get(key)
            assert near.counts.told >= 1

    with Cluster(*cluster_address) as other:
        other.set(key, 1)
        anyio.run(main, backend=backend)
