"""Workloads of the cache pattern benchmarks. As in ``loads``, each function returns its metric."""

import asyncio
import multiprocessing
import time
from collections import Counter
from collections.abc import Awaitable, Callable
from typing import Any

import anyio

from pycluster.bench.clients.loads import Load, Node, async_load, connect_async
from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache, NearCache, Ring

SAMPLE_PROFILE = {"name": "Ada", "visits": 7}
PROCESSES, CALLERS = 4, 500
LOADER_DELAY_S = 0.1
RING_NODES = 10


async def _load_profile(user: int) -> dict[str, Any]:
    return SAMPLE_PROFILE


async def _hit_latency_us(function: Callable[[int], Awaitable[Any]], count: int) -> float:
    """Return the time per call on a cache hit, in microseconds."""
    await function(7)
    start = time.perf_counter()
    for _ in range(count):
        await function(7)
    return (time.perf_counter() - start) / count * 1e6


async def _pycluster_hit_us(cluster: AsyncCluster[bytes], count: int) -> float:
    return await _hit_latency_us(AsyncCache(cluster, prefix="bench:").cached(600)(_load_profile), count)


def _cashews_hit_us(node: Node, count: int) -> float:
    import cashews

    async def main() -> float:
        cache = cashews.Cache()
        cache.setup(f"redis://{node[0]}:{node[1]}", cluster=True)
        try:
            return await _hit_latency_us(cache(ttl="10m")(_load_profile), count)
        finally:
            await cache.close()

    return asyncio.run(main())


def _near_cache_hit_us(node: Node, count: int) -> float:
    with Cluster(*node) as cluster, NearCache(cluster, hot_reads=0) as near:

        @Cache(cluster, prefix="bench-near:", near=near).cached(600)
        def load_name(user: int) -> str:
            return "Ada"

        load_name(7)
        start = time.process_time()  # a near-cache hit never blocks
        for _ in range(count):
            load_name(7)
        return (time.process_time() - start) / count * 1e6


def _max_loader_calls(node: Node, count: int) -> float:
    """Return the highest number of loader calls in any one of ``count`` rounds."""
    spawn = multiprocessing.get_context("spawn")
    start, calls = spawn.Barrier(PROCESSES), spawn.SimpleQueue()
    key = f"bench-misses:{time.monotonic_ns()}"
    workers = [
        spawn.Process(target=_stampede_worker, args=(node, count, key, start, calls))
        for _ in range(PROCESSES)
    ]
    for worker in workers:
        worker.start()
    rounds: Counter[int] = Counter()
    for _ in range(PROCESSES * count):
        number, called = calls.get()
        rounds[number] += called
    for worker in workers:
        worker.join()
    return max(rounds.values())


def _stampede_worker(node: Node, count: int, key: str, start: Any, calls: Any) -> None:
    async def main() -> None:
        async with AsyncCluster(*node) as cluster:
            cache, called = AsyncCache(cluster), 0

            async def load() -> int:
                nonlocal called
                called += 1
                await anyio.sleep(LOADER_DELAY_S)
                return called

            for number in range(count):
                called = 0
                start.wait()
                async with anyio.create_task_group() as group:
                    for _ in range(CALLERS // PROCESSES):
                        group.start_soon(cache.get_or_load, f"{key}:{number}", load, 60)
                calls.put((number, called))

    asyncio.run(main())


def _ring_imbalance(node: Node, count: int) -> float:
    """Return the percentage by which the fullest of ten servers exceeds an even share of the keys."""
    ring = Ring([f"10.0.0.{number}:6379" for number in range(RING_NODES)])
    shares = Counter(ring.node(f"key:{number}") for number in range(count))
    return (max(shares.values()) * RING_NODES / count - 1) * 100


PATTERN_LOADS: dict[str, tuple[Load, dict[str, Load]]] = {
    "client-cached": (async_load(connect_async, _pycluster_hit_us), {"cashews": _cashews_hit_us}),
    "client-near": (_near_cache_hit_us, {}),
    "client-misses": (_max_loader_calls, {}),
    "client-ring": (_ring_imbalance, {}),
}
