"""Compares the cost of automatic dependencies with that of the same dependencies declared by hand."""

import asyncio
import contextlib
import itertools
import statistics
import time
import uuid
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import psycopg
import sqlalchemy as sa

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache, Database

LAPS, CALLS_PER_LAP, MISSES = 21, 300, 21
HOT_KEYS = 100
"""A hit is cheaper if its value and its tags are on one node, so a single key would be a biased sample."""
_ORDERS = sa.Table("orders", sa.MetaData(), sa.Column("id", sa.Integer), schema="public")


def hit_cpu_ratio(dsn: str, cache: Cache, db: Database[None], key_count: int) -> float:
    """Return the median ratio of the client's CPU time per hit, over alternating laps."""
    with _cached_functions(dsn, cache, db) as functions:
        users = [itertools.cycle(range(key_count)) for _ in functions]

        def lap(side: int, count: int) -> None:
            for user in itertools.islice(users[side], count):
                functions[side](user)

        return _cpu_ratio(lap, key_count)


def first_hit_cpu_ratio(dsn: str, address: tuple[str, int], db: Database[None]) -> float:
    """Like `hit_cpu_ratio`, for values that another `Cache` has stored, so their dependencies are unknown."""
    with Cluster(*address) as client, _reader(dsn) as read:
        name = str(uuid.uuid4())

        def lap(side: int, count: int) -> None:
            function = _decorate(Cache(client), db, read, name)[side]
            for user in range(count):
                function(user)

        return _cpu_ratio(lap, CALLS_PER_LAP)


def async_hit_cpu_ratio(dsn: str, address: tuple[str, int], db: Database[None]) -> float:
    """Like `hit_cpu_ratio` for `HOT_KEYS`, with asyncio."""
    with asyncio.Runner() as runner, _reader(dsn) as read:

        async def load(user: int) -> list[int]:
            return await asyncio.to_thread(read, user)

        async def lap(side: int, count: int) -> None:
            for user in range(count):
                await functions[side](user % HOT_KEYS)

        client = AsyncCluster(*address)
        functions = _decorate(AsyncCache(client), db, load)
        try:
            return _cpu_ratio(lambda side, count: runner.run(lap(side, count)), HOT_KEYS)
        finally:
            runner.run(client.aclose())


def miss_cost(dsn: str, cache: Cache, db: Database[None]) -> dict[str, float]:
    """Return the extra cost of automatic dependencies for a miss with one statement of a known shape."""
    with _cached_functions(dsn, cache, db) as functions:
        costs = [_miss_cost(function) for function in functions]
    return {name: costs[0][name] - costs[1][name] for name in costs[0]}


def _miss_cost(function: Callable[[int], object]) -> dict[str, float]:
    def spy(owner: type, name: str) -> Any:
        return stack.enter_context(
            mock.patch.object(owner, name, autospec=True, side_effect=getattr(owner, name))
        )

    with contextlib.ExitStack() as stack:
        cache_trips = [spy(Cluster, name) for name in ("run", "run_each", "pipeline")]
        database_trips = spy(psycopg.Connection, "wait")
        counts = []
        for user in range(MISSES):
            for one in (*cache_trips, database_trips):
                one.reset_mock()
            function(user)
            counts.append((sum(one.call_count for one in cache_trips), database_trips.call_count))
    return {
        "cache round trips": statistics.median(one[0] for one in counts),
        "database round trips": statistics.median(one[1] for one in counts),
    }


def _cpu_ratio(lap: Callable[[int, int], None], key_count: int) -> float:
    def cpu_s(side: int) -> float:
        started_s = time.process_time()
        lap(side, CALLS_PER_LAP)
        return time.process_time() - started_s

    for side in (0, 1):
        lap(side, key_count + 1)
    turns = [{side: cpu_s(side) for side in (turn % 2, 1 - turn % 2)} for turn in range(LAPS)]
    return statistics.median(one[0] / one[1] for one in turns)


@contextlib.contextmanager
def _reader(dsn: str) -> Iterator[Callable[[int], list[int]]]:
    engine = sa.create_engine(
        dsn.replace("postgresql", "postgresql+psycopg", 1), isolation_level="AUTOCOMMIT"
    )

    def read(user: int) -> list[int]:
        with engine.connect() as connection:
            return list(connection.scalars(sa.select(_ORDERS.c.id).where(_ORDERS.c.id == user)))

    try:
        yield read
    finally:
        engine.dispose()


@contextlib.contextmanager
def _cached_functions(dsn: str, cache: Cache, db: Database[None]) -> Iterator[list[Any]]:
    with _reader(dsn) as read:
        yield _decorate(cache, db, read)


def _decorate(cache: Cache | AsyncCache, db: Database[None], load: Any, name: str = "") -> list[Any]:
    """Return `load` with automatic dependencies, and with declared ones."""
    variants: list[Any] = [db, [db.rows(_ORDERS, id="{user}")]]
    name = name or str(uuid.uuid4())
    return [
        cache.cached(600, key=f"{name}:{side}:{{user}}", depends=one)(load)
        for side, one in enumerate(variants)
    ]
