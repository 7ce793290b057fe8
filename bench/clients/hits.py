"""Client CPU time of a ``@cached`` hit: relative to a plain GET, and with a tag or a database dependency."""

import asyncio
import contextlib
import statistics
import time
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final

from pycluster.bench.clients.loads import Load, Node
from pycluster.bench.errors import BenchError
from pycluster.cdc.publisher import Publisher
from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache, Database
from pycluster.client.patterns.freshness.column_values import Kind
from pycluster.client.patterns.freshness.subscription import DatabaseKeys, FollowedTable, Subscription

HOT_KEYS: Final = 500
COLD_KEYS: Final = 3_000
"""More than a cached function memoizes, so that each call builds its key, tags and commands."""
CALLS_PER_LAP: Final = 250
"""The cases alternate after this many calls, to even out background load on the machine."""

_PROFILE: Final = {"name": "Ada", "visits": 7}
_USERS: Final = FollowedTable("public.users", {"id": Kind.INTEGER}, ("users",))

Lap = Callable[[str, Sequence[int]], None]
"""Calls the named case once for each user ID."""


def hit_cpu_us(
    node: Node, cases: Sequence[str], count: int, *, is_async: bool = False, keys: int = HOT_KEYS
) -> dict[str, float]:
    """Return the thread CPU time per call of each case, as the median of its laps.

    The cases are "get", "untagged", "tag" and "depends". Their keys are spread over all primaries.
    """
    name, laps = f"bench-hits-{time.monotonic_ns()}", {case: list[float]() for case in cases}
    with Cluster(*node) as client, (_async_cases if is_async else _blocking_cases)(node, name) as run_lap:
        # One heartbeat stands in for a follower, because `max_lag` is longer than the run.
        publisher, cache = Publisher(Subscription(DatabaseKeys(name), "bench", 1, (_USERS,))), Cache(client)
        cache.run(publisher.publish(as_of_ms=cache.run(publisher.begin_heartbeat())))
        for case in ("untagged", *cases):
            run_lap(case, range(keys))
        for first in range(0, count, CALLS_PER_LAP):
            users = [(first + offset) % keys for offset in range(CALLS_PER_LAP)]
            for case in cases:
                start_ns = time.thread_time_ns()
                run_lap(case, users)
                laps[case].append((time.thread_time_ns() - start_ns) / CALLS_PER_LAP / 1_000)
    return {case: statistics.median(times) for case, times in laps.items()}


@contextlib.contextmanager
def _blocking_cases(node: Node, name: str) -> Iterator[Lap]:
    def load(user: int) -> dict[str, Any]:
        return _PROFILE

    def run_lap(case: str, users: Sequence[int]) -> None:
        function = functions[case]
        for user in users:
            function(user)

    with Cluster(*node) as client:
        cache = Cache(client, prefix=f"{name}:")
        functions = _functions(client, cache, name, load)
        yield run_lap
    _check_hits(cache)


@contextlib.contextmanager
def _async_cases(node: Node, name: str) -> Iterator[Lap]:
    async def load(user: int) -> dict[str, Any]:
        return _PROFILE

    async def run_lap(case: str, users: Sequence[int]) -> None:
        function = functions[case]
        for user in users:
            await function(user)

    client = AsyncCluster(*node)
    cache = AsyncCache(client, prefix=f"{name}:")
    functions = _functions(client, cache, name, load)
    with asyncio.Runner() as runner:
        try:
            yield lambda case, users: runner.run(run_lap(case, users))
        finally:
            runner.run(client.aclose())
    _check_hits(cache)


def _functions(client: Any, cache: Any, name: str, load: Any) -> dict[str, Callable[[int], Any]]:
    keys = [f"{name}:untagged:{user}" for user in range(COLD_KEYS)]
    rows = Database(cache, name, max_lag=600).rows("users", id="{user}")
    return {
        "get": lambda user: client.get(keys[user]),
        "untagged": cache.cached(600, key="untagged:{user}")(load),
        "tag": cache.cached(600, key="tagged:{user}", tags=["user:{user}"])(load),
        "depends": cache.cached(600, key="depends:{user}", depends=[rows])(load),
    }


def _check_hits(cache: Cache | AsyncCache) -> None:
    if cache.counts.without:
        raise BenchError(f"{cache.counts.without} calls bypassed the cache instead of hitting it")


def _ratio(case: str, baseline: str, **settings: Any) -> tuple[Load, dict[str, Load]]:
    def load(node: Node, count: int) -> float:
        cpu_us = hit_cpu_us(node, (baseline, case), count, **settings)
        return cpu_us[case] / cpu_us[baseline]

    return load, {}


HIT_LOADS: dict[str, tuple[Load, dict[str, Load]]] = {
    "client-hit-untagged": _ratio("untagged", "get"),
    "client-hit-tag": _ratio("tag", "untagged"),
    "client-hit-depends": _ratio("depends", "untagged"),
    "client-hit-async-untagged": _ratio("untagged", "get", is_async=True),
    "client-hit-async-tag": _ratio("tag", "untagged", is_async=True),
    "client-hit-async-depends": _ratio("depends", "untagged", is_async=True),
    "client-hit-cold-untagged": _ratio("untagged", "get", keys=COLD_KEYS),
    "client-hit-cold-depends": _ratio("depends", "untagged", keys=COLD_KEYS),
}
