"""Workloads of the client benchmarks: one function per client library and benchmark."""

import time
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import AbstractAsyncContextManager, aclosing, asynccontextmanager
from functools import partial
from typing import Any

import anyio

from pycluster.client import AsyncCluster, Cluster

VALUE = "v" * 100
KEYS = [f"key:{number}" for number in range(1_000)]
"""These keys map to almost as many distinct slots."""
CONCURRENT_TASKS = 100
PIPELINE_DEPTH = 100
"""Applies to the async client. The blocking client pipelines all keys at once."""

type Node = tuple[str, int]
type Load = Callable[[Node, int], float]
"""Runs the given number of operations against a cluster and returns the benchmark's metric."""


def _blocking_load(
    connect: Callable[[Node], Any],
    operation: Callable[[Any], Any],
    read_clock: Callable[[], float],
    *,
    unit: float,
) -> Load:
    """Build a workload that returns the time per operation, measured with ``read_clock``."""

    def load(node: Node, count: int) -> float:
        client = connect(node)
        operation(client)  # connects to the nodes
        start = read_clock()
        for _ in range(count):
            operation(client)
        per_operation = (read_clock() - start) / count * unit
        client.close()
        return per_operation

    return load


def _connect_redis_py(node: Node) -> Any:
    from redis.cluster import RedisCluster

    return RedisCluster(host=node[0], port=node[1])


def _connect_pycluster(node: Node) -> Any:
    return Cluster(*node)


def _get(client: Any) -> Any:
    return client.get(KEYS[0])


def _run_pipeline(client: Any) -> None:
    pipeline = client.pipeline()
    for key in KEYS:
        pipeline.get(key)
    assert len(pipeline.execute()) == len(KEYS)


async def _concurrent_throughput(client: Any, count: int) -> float:
    """Return the combined operations per second of ``CONCURRENT_TASKS`` concurrent tasks."""
    get = client.get

    async def work(first: int) -> None:
        for number in range(first, first + count // CONCURRENT_TASKS):
            await get(KEYS[number % len(KEYS)])

    await get(KEYS[0])
    start = time.perf_counter()
    async with anyio.create_task_group() as group:
        for task in range(CONCURRENT_TASKS):
            group.start_soon(work, task * 37)
    return count / (time.perf_counter() - start)


async def _run_pipeline_async(client: Any) -> None:
    pipeline = client.pipeline()
    for key in KEYS[:PIPELINE_DEPTH]:
        pipeline.get(key)
    assert len(await pipeline.execute()) == PIPELINE_DEPTH


async def _sequential_cpu_us(
    operation: Callable[[Any], Any], commands: int, client: Any, count: int
) -> float:
    """Return the CPU time per command in microseconds, using a single task."""
    await operation(client)  # connects to the nodes
    start = time.process_time()
    for _ in range(count):
        await operation(client)
    return (time.process_time() - start) / count / commands * 1e6


def async_load(
    connect: Callable[[Node], AbstractAsyncContextManager[Any]],
    measure: Callable[[Any, int], Awaitable[float]],
    backend: str = "asyncio",
) -> Load:
    """Build a workload that connects an async client and passes it to ``measure`` with the count."""

    async def main(node: Node, count: int) -> float:
        async with connect(node) as client:
            return await measure(client, count)

    return lambda node, count: anyio.run(main, node, count, backend=backend)


def connect_async(node: Node) -> Any:
    """Return our async client."""
    return AsyncCluster(*node)


def _connect_async_redis_py(node: Node) -> Any:
    from redis.asyncio.cluster import RedisCluster

    return aclosing(RedisCluster(host=node[0], port=node[1]))


def _connect_coredis(node: Node) -> Any:
    import coredis  # type: ignore[import-not-found, unused-ignore]

    return coredis.RedisCluster(*node)


@asynccontextmanager
async def _connect_glide(node: Node) -> AsyncIterator[Any]:
    import glide  # type: ignore[import-not-found, import-untyped, unused-ignore]

    settings = glide.GlideClusterClientConfiguration([glide.NodeAddress(*node)])
    client = await glide.GlideClusterClient.create(settings)
    try:
        yield client
    finally:
        await client.close()


def _single_task_loads(operation: Callable[[Any], Any], commands: int) -> tuple[Load, dict[str, Load]]:
    measure = partial(_sequential_cpu_us, operation, commands)
    return async_load(connect_async, measure), {"redis-py": async_load(_connect_async_redis_py, measure)}


_CPU, _TIME = time.process_time, time.perf_counter

LOADS: dict[str, tuple[Load, dict[str, Load]]] = {
    "client-get": (
        _blocking_load(_connect_pycluster, _get, _CPU, unit=1e6),
        {"redis-py": _blocking_load(_connect_redis_py, _get, _CPU, unit=1e6)},
    ),
    "client-pipeline": (
        _blocking_load(_connect_pycluster, _run_pipeline, _TIME, unit=1e3),
        {"redis-py": _blocking_load(_connect_redis_py, _run_pipeline, _TIME, unit=1e3)},
    ),
    "client-mget": (
        _blocking_load(_connect_pycluster, lambda client: client.mget(KEYS), _TIME, unit=1e3),
        {
            "redis-py": _blocking_load(
                _connect_redis_py, lambda client: client.mget_nonatomic(KEYS), _TIME, unit=1e3
            )
        },
    ),
    "client-async-get": _single_task_loads(_get, 1),
    "client-async-pipeline": _single_task_loads(_run_pipeline_async, PIPELINE_DEPTH),
    "client-asyncio": (
        async_load(connect_async, _concurrent_throughput),
        {
            "redis-py": async_load(_connect_async_redis_py, _concurrent_throughput),
            "coredis": async_load(_connect_coredis, _concurrent_throughput),
            "valkey-glide": async_load(_connect_glide, _concurrent_throughput),
        },
    ),
    "client-trio": (
        async_load(connect_async, _concurrent_throughput, "trio"),
        {"coredis": async_load(_connect_coredis, _concurrent_throughput, "trio")},
    ),
}
"""Maps a benchmark name to our client's workload and the workloads of the other clients."""
