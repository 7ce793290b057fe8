"""An overloaded application, which prints what its callers have observed as JSON.

Usage: python -m client_servers.overload MODE LIBRARY HOST PORT. It needs its own process, because it stalls
the interpreter. The workload is written once, as coroutines, which never suspend with a blocking client.
"""

import _thread
import asyncio
import contextlib
import ctypes
import inspect
import json
import logging
import statistics
import sys
import threading
import time
import uuid
from collections import Counter, defaultdict
from collections.abc import Callable
from typing import Any

import attrs
import redis
import redis.asyncio
from django.conf import settings

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, AsyncLock, Cache, Lock
from pycluster.client.patterns.django import ClusterCache

CALLERS = {"threads": 200, "greenlets": 200, "tasks": 2_000}
LOCKERS_SHARE = 4
"""Every fourth caller waits for a lock."""
POOL_SIZE, BUSY_THREADS = 4, 2
BUSY_BURST_S, BEFORE_STALL_S, STALL_S, AFTER_STALL_S = 0.02, 0.7, 1.3, 0.7
TIMEOUT_S = 100
"""Longer than any local wait. The one-second limit for a silent node keeps its default."""
TTL_S = 3_600
STARVATION_FACTOR = 10
"""Callers starve if the fastest caller of an API is this many times as fast as the median caller, or the
median caller as the slowest.
"""
PERMANENT_KEYS = ("a", "b", "c")


@attrs.frozen(kw_only=True)
class Api:
    """The operations of one interface. Each returns its result or an awaitable."""

    name: str
    prefix: str
    get: Callable[[str], Any]
    get_many: Callable[[list[str]], Any]
    set: Callable[[str, int], Any]
    delete: Callable[[str], Any]
    lock: Callable[[str], Any]
    is_breaker_open: Callable[[], bool] = bool


class Application(logging.Handler):
    """The callers' workload and their findings, which include the client's warnings."""

    def __init__(self, apis: list[Api], callers: int, sleep: Callable[[float], Any]) -> None:
        super().__init__(logging.WARNING)
        self.apis, self._sleep, self.is_running = apis, sleep, True
        self.findings: list[str] = []
        self._unstarted = set(range(callers))
        self._holders: dict[str, set[int]] = {api.name: set() for api in apis}
        self._rounds: dict[str, list[int]] = defaultdict(list)
        logging.getLogger("pycluster").addHandler(self)

    def emit(self, record: logging.LogRecord) -> None:
        self.findings.append(f"warning: {record.msg}")

    async def fill(self) -> None:
        for api in self.apis:
            for key in PERMANENT_KEYS:
                await _result(api.set(api.prefix + key, 1))

    async def call(self, number: int) -> None:
        api = self.apis[number % len(self.apis)]
        self._unstarted.remove(number)
        try:
            await (self._use_values if number % LOCKERS_SHARE else self._use_lock)(api, number)
        except Exception as error:
            self.findings.append(f"{api.name}: {type(error).__name__}: {str(error)[-120:]}")

    async def stall(self) -> None:
        """Hold the GIL and the event loop as a long garbage collection does, then end the load."""
        await _result(self._sleep(BEFORE_STALL_S))
        ctypes.PyDLL(None).usleep(round(STALL_S * 1e6))
        await _result(self._sleep(AFTER_STALL_S))
        self.is_running = False

    def compute(self, native_sleep: Callable[[float], None]) -> None:
        while self.is_running:
            end_s = time.monotonic() + BUSY_BURST_S
            while time.monotonic() < end_s:
                pass
            native_sleep(2 * BUSY_BURST_S)

    def report(self) -> dict[str, Any]:
        starved = {}
        for name, counts in self._rounds.items():
            fewest, median, most = spread = min(counts), statistics.median(counts), max(counts)
            if max(most / median, median / fewest) > STARVATION_FACTOR:
                starved[name] = spread
        rounds = sum(map(sum, self._rounds.values()))
        return {"findings": Counter(self.findings), "starved": starved, "rounds": rounds}

    async def _use_values(self, api: Api, number: int) -> None:
        own, permanent = f"{api.prefix}{number}", [api.prefix + key for key in PERMANENT_KEYS]
        rounds = contended_rounds = 0
        while self.is_running or not rounds:
            await _result(api.set(own, rounds))
            value = await _result(api.get(own))
            self._check(api, "false miss", value is not None)
            self._check(api, "outdated value", value is None or int(value) == rounds)
            await _result(api.delete(own))
            self._check(api, "deleted value", await _result(api.get(own)) is None)
            found = await _result(api.get_many(permanent))
            values = found.values() if isinstance(found, dict) else found
            self._check(api, "false miss", sum(each is not None for each in values) == len(permanent))
            rounds += 1
            contended_rounds += not self._unstarted
        self._rounds[api.name].append(1 + contended_rounds)

    async def _use_lock(self, api: Api, number: int) -> None:
        lock, holders = api.lock(f"{api.prefix}lock"), self._holders[api.name]
        async with contextlib.AsyncExitStack() as stack:
            if hasattr(lock, "__aenter__"):
                await stack.enter_async_context(lock)
            else:
                stack.enter_context(lock)
            holders.add(number)
            try:
                value = await _result(api.get(api.prefix + PERMANENT_KEYS[0]))
                self._check(api, "false miss", value is not None)
                self._check(api, "second lock holder", holders == {number})
            finally:
                holders.remove(number)

    def _check(self, api: Api, finding: str, is_right: bool) -> None:
        if not is_right:
            self.findings.append(f"{api.name}: {finding}")
        if api.is_breaker_open():
            self.findings.append(f"{api.name}: open breaker")


def pycluster_apis(host: str, port: int, is_async: bool) -> list[Api]:
    """Return the client, `Cache` and Django. All of them fall back in an outage if they can."""
    options: dict[str, Any] = {"pool_size_max": POOL_SIZE, "timeout_s": TIMEOUT_S}
    kinds: Any = (AsyncCluster, AsyncCache, AsyncLock) if is_async else (Cluster, Cache, Lock)
    client = kinds[0](host, port, **options)
    cache, run = kinds[1](client), uuid.uuid4().hex
    django = ClusterCache(f"redis://{host}:{port}", {"OPTIONS": {**options, "ignore_exceptions": True}})

    def lock(name: str) -> Any:
        return kinds[2](client, name, wait=TIMEOUT_S, outage="allow")

    def method(name: str) -> Any:
        return getattr(django, f"a{name}" if is_async else name)

    async def load_nothing_async(_keys: Any) -> dict[str, int]:
        return {}

    load_nothing: Any = load_nothing_async if is_async else lambda _keys: {}
    return [
        Api(
            name="client",
            prefix=f"{run}:client:",
            get=client.get,
            get_many=client.mget,
            set=client.set,
            delete=client.delete,
            lock=lambda name: client.lock(name, timeout=TIMEOUT_S, blocking_timeout=TIMEOUT_S, sleep=0.01),
            is_breaker_open=lambda: client.breaker.is_open,
        ),
        Api(
            name="Cache",
            prefix=f"{run}:cache:",
            get=cache.get,
            get_many=lambda keys: cache.get_or_load_many(keys, load_nothing, TTL_S),
            set=lambda key, value: cache.set(key, value, TTL_S),
            delete=cache.delete,
            lock=lock,
            is_breaker_open=lambda: client.breaker.is_open,
        ),
        Api(
            name="Django",
            prefix=f"{run}:django:",
            get=method("get"),
            get_many=method("get_many"),
            set=method("set"),
            delete=method("delete"),
            lock=lambda name: method("lock")(name, blocking_timeout=TIMEOUT_S, outage="allow"),
            is_breaker_open=lambda: (django._aclient if is_async else django._client).breaker.is_open,
        ),
    ]


def redis_py_apis(host: str, port: int, is_async: bool) -> list[Api]:
    """Return redis-py with a pool of the same size. Only its standalone client waits for a connection."""
    prefix = f"{{{uuid.uuid4().hex}}}"
    with redis.RedisCluster(host, port) as cluster:
        node: Any = cluster.get_node_from_key(prefix)
    library: Any = redis.asyncio if is_async else redis
    pool = library.BlockingConnectionPool(
        host=node.host, port=node.port, max_connections=POOL_SIZE, timeout=TIMEOUT_S, socket_timeout=TIMEOUT_S
    )
    client = library.Redis(connection_pool=pool)
    return [
        Api(
            name=f"redis-py {number}",
            prefix=f"{prefix}{number}:",
            get=client.get,
            get_many=client.mget,
            set=client.set,
            delete=client.delete,
            lock=lambda name: client.lock(name, timeout=TIMEOUT_S, blocking_timeout=TIMEOUT_S, sleep=0.05),
        )
        for number in range(3)
    ]


def main(mode: str, library: str, host: str, port: str) -> None:
    settings.configure()
    start_native_thread, native_sleep = _thread.start_new_thread, time.sleep
    if mode == "greenlets":
        from gevent import monkey

        monkey.patch_all()
    is_async = mode == "tasks"
    apis = {"pycluster": pycluster_apis, "redis-py": redis_py_apis}[library](host, int(port), is_async)
    application = Application(apis, CALLERS[mode], asyncio.sleep if is_async else time.sleep)

    async def run() -> None:
        await application.fill()
        for _ in range(BUSY_THREADS):
            start_native_thread(application.compute, (native_sleep,))
        coroutines = [*map(application.call, range(CALLERS[mode])), application.stall()]
        if is_async:
            await asyncio.gather(*coroutines)
        else:
            _run_in_threads(coroutines)

    (asyncio.run if is_async else _run_blocking)(run())
    print(json.dumps(application.report()))


def _run_in_threads(coroutines: list[Any]) -> None:
    start = threading.Event()

    def run(coroutine: Any) -> None:
        start.wait()
        _run_blocking(coroutine)

    threads = [threading.Thread(target=run, args=(each,)) for each in coroutines]
    for thread in threads:
        thread.start()
    start.set()
    for thread in threads:
        thread.join()


def _run_blocking(coroutine: Any) -> None:
    with contextlib.suppress(StopIteration):
        coroutine.send(None)
        raise AssertionError("a blocking caller was suspended")


async def _result(outcome: Any) -> Any:
    return await outcome if inspect.isawaitable(outcome) else outcome


if __name__ == "__main__":
    main(*sys.argv[1:])
