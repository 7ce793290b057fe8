"""The ways to cache a function, and the measurement of their CPU time."""

import contextlib
import gc
import hashlib
import itertools
import time
from collections.abc import AsyncIterator, Callable, Sequence
from typing import Any, Final

import attrs
import cashews
import redis
import redis.asyncio
from pydantic import TypeAdapter

from pycluster.bench.cached.cases import Case, History, Message
from pycluster.bench.errors import BenchError
from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache

PYCLUSTER, BY_HAND, CASHEWS = "pycluster", "redis-py", "cashews"
SIDES: Final = (PYCLUSTER, BY_HAND, CASHEWS)
_HOST: Final = "127.0.0.1"
_TTL_S: Final = 600
_HISTORY: Final = TypeAdapter(list[Message])

type Contenders = dict[str, Callable[[int, History], Any]]


@attrs.frozen
class Clients:
    """pycluster's clients of a node, and the other clients of a Valkey server."""

    cluster: Cluster[Any]
    async_cluster: AsyncCluster[Any]
    plain: redis.Redis
    async_plain: redis.asyncio.Redis
    other: cashews.Cache

    def flush(self) -> None:
        """Delete all keys from both servers."""
        self.cluster.flushall()
        self.plain.flushall()


@contextlib.asynccontextmanager
async def connect(node_port: int, valkey_port: int) -> AsyncIterator[Clients]:
    """Open the clients of two local servers."""
    other = cashews.Cache()
    other.setup(f"redis://{_HOST}:{valkey_port}", suppress=False, socket_timeout=10)
    async with contextlib.AsyncExitStack() as stack:
        stack.push_async_callback(other.close)
        yield Clients(
            stack.enter_context(Cluster(_HOST, node_port)),
            await stack.enter_async_context(AsyncCluster(_HOST, node_port)),
            stack.enter_context(redis.Redis(_HOST, valkey_port)),
            await stack.enter_async_context(redis.asyncio.Redis(host=_HOST, port=valkey_port)),
            other,
        )


async def measure(case: Case, clients: Clients, *, is_async: bool, is_hit: bool) -> dict[str, float]:
    """Return each contender's CPU time for a call in its fastest round, in microseconds.

    Raises:
        BenchError: a result is wrong, or the function ran more or less often than expected.
    """
    contenders = (_async_contenders if is_async else _blocking_contenders)(case, clients)
    best_us = dict.fromkeys(contenders, float("inf"))
    numbers = itertools.repeat(0) if is_hit else itertools.count()

    async def run(name: str, batch: Sequence[int]) -> list[Any]:
        call, history = contenders[name], case.history
        return (
            [await call(one, history) for one in batch] if is_async else [call(one, history) for one in batch]
        )

    for name in contenders if is_hit else ():
        await run(name, [0])
    for _ in range(case.rounds):
        for name in contenders:
            batch, case.load_count = list(itertools.islice(numbers, case.calls_per_round)), 0
            gc.disable()
            try:
                start_ns = time.process_time_ns()
                results = await run(name, batch)
                best_us[name] = min(best_us[name], (time.process_time_ns() - start_ns) / len(batch) / 1_000)
            finally:
                gc.enable()
            results += await run(name, batch[-1:])  # a miss must have stored its value
            if not all(map(case.is_correct, results)):
                raise BenchError(f"{case.title}: {name} returned a wrong result")
            if case.load_count != (0 if is_hit else len(batch)):
                raise BenchError(f"{case.title}: {name} loaded {case.load_count} times in {len(batch)} calls")
            del results  # otherwise the next contender's time would include freeing them
        if not is_hit:
            clients.flush()
    clients.flush()
    return best_us


def _blocking_contenders(case: Case, clients: Clients) -> Contenders:
    def function(number: int, history: History) -> Any:
        return case.load()

    def by_hand(number: int, history: History) -> Any:
        if (data := clients.plain.get(key := _hashed_key(number, history))) is not None:
            return case.loads(data)
        clients.plain.set(key, case.dumps(value := case.load()), ex=_TTL_S)
        return value

    function.__annotations__["return"] = case.annotation
    cache = Cache(clients.cluster, serializer=case.serializer)
    return {PYCLUSTER: cache.cached(_TTL_S, ignore=["case"])(function), BY_HAND: by_hand}


def _async_contenders(case: Case, clients: Clients) -> Contenders:
    async def function(number: int, history: History) -> Any:
        return case.load()

    async def by_hand(number: int, history: History) -> Any:
        if (data := await clients.async_plain.get(key := _hashed_key(number, history))) is not None:
            return case.loads(data)
        await clients.async_plain.set(key, case.dumps(value := case.load()), ex=_TTL_S)
        return value

    function.__annotations__["return"] = case.annotation
    cache = AsyncCache(clients.async_cluster, serializer=case.serializer)
    return {
        PYCLUSTER: cache.cached(_TTL_S, ignore=["case"])(function),
        BY_HAND: by_hand,
        CASHEWS: clients.other(ttl=_TTL_S)(function),
    }


def _hashed_key(number: int, history: History) -> str:
    arguments = b"%d" % number + (b"" if history is None else _HISTORY.dump_json(history))
    return f"by-hand:{hashlib.sha256(arguments).hexdigest()}"
