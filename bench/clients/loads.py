"""Workloads of the client benchmarks: one function per client library and benchmark."""

import asyncio
import time
from collections.abc import Awaitable, Callable
from typing import Any, TypeAlias

import anyio

from pycluster.client import AsyncCluster, Cluster

VALUE = "v" * 100
KEYS = [f"key:{number}" for number in range(1_000)]
"""These keys map to almost as many distinct slots."""
CONCURRENT_TASKS = 100
PIPELINE_DEPTH = 100
"""Applies to the async client. The blocking client pipelines all keys at once."""

Node: TypeAlias = tuple[str, int]
Load: TypeAlias = Callable[[Node, int], float]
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


async def _concurrent_throughput(get: Callable[[str], Awaitable[Any]], count: int) -> float:
    """Return the combined operations per second of ``CONCURRENT_TASKS`` concurrent tasks."""

    async def work(first: int) -> None:
        for number in range(first, first + count // CONCURRENT_TASKS):
            await get(KEYS[number % len(KEYS)])

    await get(KEYS[0])
    start = time.perf_counter()
    async with anyio.create_task_group() as group:
        for task in range(CONCURRENT_TASKS):
            group.start_soon(work, task * 37)
    return count / (time.perf_counter() - start)


Operation: TypeAlias = Callable[[Any], Awaitable[Any]]


def _get_async(client: Any) -> Awaitable[Any]:
    return client.get(KEYS[0])  # type: ignore[no-any-return]


async def _run_pipeline_async(client: Any) -> None:
    pipeline = client.pipeline()
    for key in KEYS[:PIPELINE_DEPTH]:
        pipeline.get(key)
    assert len(await pipeline.execute()) == PIPELINE_DEPTH


async def _sequential_cpu_us(client: Any, operation: Operation, count: int, commands: int) -> float:
    """Return the CPU time per command in microseconds, using a single task."""
    await operation(client)  # connects to the nodes
    start = time.process_time()
    for _ in range(count):
        await operation(client)
    return (time.process_time() - start) / count / commands * 1e6


def _pycluster_single_task_load(operation: Operation, commands: int = 1) -> Load:
    async def main(node: Node, count: int) -> float:
        async with AsyncCluster(*node) as client:
            return await _sequential_cpu_us(client, operation, count, commands)

    return lambda node, count: asyncio.run(main(node, count))


def _redis_py_single_task_load(operation: Operation, commands: int = 1) -> Load:
    async def main(node: Node, count: int) -> float:
        from redis.asyncio.cluster import RedisCluster

        client: Any = RedisCluster(host=node[0], port=node[1])
        try:
            return await _sequential_cpu_us(client, operation, count, commands)
        finally:
            await client.aclose()

    return lambda node, count: asyncio.run(main(node, count))


def _pycluster_async_load(backend: str) -> Load:
    async def main(node: Node, count: int) -> float:
        async with AsyncCluster(*node) as client:
            return await _concurrent_throughput(client.get, count)

    return lambda node, count: anyio.run(main, node, count, backend=backend)


def _redis_py_async_throughput(node: Node, count: int) -> float:
    from redis.asyncio.cluster import RedisCluster

    async def main() -> float:
        client: Any = RedisCluster(host=node[0], port=node[1])
        try:
            return await _concurrent_throughput(client.get, count)
        finally:
            await client.aclose()

    return asyncio.run(main())


def _coredis_load(backend: str) -> Load:
    async def main(node: Node, count: int) -> float:
        import coredis  # type: ignore[import-not-found, unused-ignore]

        async with coredis.RedisCluster(*node) as client:
            return await _concurrent_throughput(client.get, count)

    return lambda node, count: anyio.run(main, node, count, backend=backend)


def _glide_throughput(node: Node, count: int) -> float:
    import glide  # type: ignore[import-not-found, import-untyped, unused-ignore]

    async def main() -> float:
        settings = glide.GlideClusterClientConfiguration([glide.NodeAddress(*node)])
        client = await glide.GlideClusterClient.create(settings)
        try:
            return await _concurrent_throughput(client.get, count)
        finally:
            await client.close()

    return asyncio.run(main())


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
    "client-async-get": (
        _pycluster_single_task_load(_get_async),
        {"redis-py": _redis_py_single_task_load(_get_async)},
    ),
    "client-async-pipeline": (
        _pycluster_single_task_load(_run_pipeline_async, PIPELINE_DEPTH),
        {"redis-py": _redis_py_single_task_load(_run_pipeline_async, PIPELINE_DEPTH)},
    ),
    "client-asyncio": (
        _pycluster_async_load("asyncio"),
        {
            "redis-py": _redis_py_async_throughput,
            "coredis": _coredis_load("asyncio"),
            "valkey-glide": _glide_throughput,
        },
    ),
    "client-trio": (_pycluster_async_load("trio"), {"coredis": _coredis_load("trio")}),
}
"""Maps a benchmark name to our client's workload and the workloads of the other clients."""
