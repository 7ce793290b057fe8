"""Cached functions against real clusters, with threads, tasks, processes and failing loaders."""

import functools
import multiprocessing
import os
import shutil
import subprocess
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import anyio
import pytest
from client_servers.valkey import StandaloneValkey, send_command
from starlette.exceptions import HTTPException
from support.forks import FORKS
from support.ports import free_port
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import (
    MSGPACK,
    AsyncCache,
    Cache,
    LoadTimeoutError,
    SerializationError,
)

BACKENDS = ("trio", "asyncio")


class NotFoundError(LookupError):
    """The exception raised by the loaders in these tests."""


def _run_worker(address: tuple[str, int], key: str, threads: int, start: Any) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)

        def load() -> int:
            time.sleep(0.3)
            return cluster.incr(f"{key}:loads")

        start.wait()
        with ThreadPoolExecutor(threads) as pool:
            results = list(pool.map(lambda _: cache.get_or_load(key, load, 60), range(threads)))
        cluster.execute("RPUSH", f"{key}:results", *results)


@pytest.mark.usefixtures("long_holder_timeout")
def test_concurrent_misses_across_threads_and_processes_load_once(address: tuple[str, int]) -> None:
    forked = multiprocessing.get_context("fork")
    start = forked.Barrier(3)
    workers = [forked.Process(target=_run_worker, args=(tuple(address), "once", 40, start)) for _ in range(3)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join(60)
        assert worker.exitcode == 0
    with Cluster(*address) as cluster:
        assert cluster.execute("LRANGE", "once:results", 0, -1) == [b"1"] * 120


def test_results_are_cached_per_argument_until_invalidated(address: tuple[str, int]) -> None:
    with Cluster(*address, decode_responses=True) as cluster:
        cache = Cache(cluster, prefix="store:", serializer=MSGPACK)
        calls = []

        @cache.cached(ttl=60, ignore=["calls"], tags=["user:{user}", "all"])
        def profile(user: int, *, full: bool = False) -> tuple[int, bool] | None:
            """Return a user's profile."""
            calls.append(user)
            return (user, full) if user else None

        assert profile.__doc__ == "Return a user's profile."
        assert [profile(1), profile(1, full=False), profile(1, full=True), profile(0), profile(0)] == [
            (1, False),
            (1, False),
            (1, True),
            None,
            None,
        ]
        assert calls == [1, 1, 0]
        cache.invalidate("user:1")
        assert [profile(1), profile(0)] == [(1, False), None]
        assert calls == [1, 1, 0, 1]
        profile.invalidate(0)
        assert profile(0) is None
        assert profile.refresh(1) == (1, False)
        assert calls == [1, 1, 0, 1, 0, 1]
        cache.invalidate("all", "user:1")
        assert list(cluster.scan_iter("*store:tag:*")) == ["store:tag:user:0"]


@pytest.mark.parametrize("backend", BACKENDS)
def test_waiter_takes_over_the_load_when_the_loading_task_is_cancelled(
    address: tuple[str, int], backend: str
) -> None:
    async def main() -> None:
        async with AsyncCluster(*address) as cluster:
            cache = AsyncCache(cluster, prefix=backend)
            loading = anyio.Event()
            results: list[list[int]] = []
            calls = 0

            @cache.cached(ttl=60, ignore=["calls", "loading"])
            async def numbers() -> list[int]:
                nonlocal calls
                calls += 1
                if calls == 1:
                    loading.set()
                    await anyio.sleep_forever()
                return [calls]

            async def call() -> None:
                results.append(await numbers())

            async with anyio.create_task_group() as group, anyio.create_task_group() as first:
                first.start_soon(call)
                await loading.wait()
                for _ in range(50):
                    group.start_soon(call)
                await anyio.wait_all_tasks_blocked()
                first.cancel_scope.cancel()
            assert results == [[2]] * 50
            results[0].append(7)
            assert results[1] == [2]  # each caller gets its own copy

    anyio.run(main, backend=backend)


def test_loader_exception_reaches_all_waiters_and_is_not_cached(
    address: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        answers = iter([NotFoundError("a"), "there"])
        flights = cache._read_through.flights
        joined: list[object] = []
        original = flights.join

        def join(*args: Any) -> Any:
            joined.append(flight := original(*args))
            return flight

        monkeypatch.setattr(flights, "join", join)

        def load() -> str:
            wait_until(lambda: len(joined) >= 10, "all callers to join the load")
            answer = next(answers)
            if isinstance(answer, Exception):
                raise answer
            return str(answer)

        def call(_: int) -> str:
            try:
                return cache.get_or_load("raising", load, 60)
            except NotFoundError as exc:
                return f"raised {exc}"

        with ThreadPoolExecutor(10) as pool:
            assert set(pool.map(call, range(10))) == {"raised a"}
        assert cache.get_or_load("raising", load, 60) == "there"


def test_not_found_errors_are_cached_for_the_negative_ttl(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        calls = []

        @Cache(cluster).cached(ttl=60, ignore=["calls"], absent_ttl=30, absent_errors=(NotFoundError,))
        def find(name: str) -> str:
            calls.append(name)
            raise NotFoundError(name)

        for _ in range(3):
            with pytest.raises(NotFoundError, match="ada"):
                find("ada")
        assert calls == ["ada"]
        assert 0 < cluster.pttl(find.key("ada")) <= 30_000


def test_not_found_error_subclasses_are_cached_with_their_attributes(
    address: tuple[str, int], caplog: pytest.LogCaptureFixture
) -> None:
    with Cluster(*address) as cluster:
        calls = []

        @Cache(cluster).cached(ttl=60, ignore=["calls"], absent_errors=[LookupError, HTTPException])
        def find(name: str) -> str:
            calls.append(name)
            raise HTTPException(status_code=404, detail=name) if name == "web" else KeyError((name, 1))

        for _ in range(2):
            with pytest.raises(KeyError) as missing:
                find("ada")
            assert missing.value.args == (("ada", 1),)
            with pytest.raises(HTTPException) as refused:
                find("web")
            assert (refused.value.status_code, refused.value.detail) == (404, "web")
        assert calls == ["ada", "web"]
        assert caplog.records == []


def test_unserializable_exception_is_raised_intact_in_each_process(address: tuple[str, int]) -> None:
    """Applies to the loading client and to a waiting client, with and without `absent_errors`."""
    failing = threading.Event()

    def load() -> str:
        error = NotFoundError("no user")
        error.response = object()  # type: ignore[attr-defined]
        failing.set()
        time.sleep(0.1)
        raise error

    def call(settings: dict[str, Any]) -> bool:
        with Cluster(*address) as other, pytest.raises(NotFoundError) as caught:
            Cache(other).get_or_load("unkept", load, 60, **settings)
        return type(caught.value.response) is object  # type: ignore[attr-defined]

    for settings in ({}, {"absent_errors": NotFoundError}):
        failing.clear()
        with ThreadPoolExecutor(2) as pool:
            first = pool.submit(call, settings)
            failing.wait(10)
            assert pool.submit(call, settings).result()
            assert first.result()


def test_unserializable_result_raises_an_error_that_carries_the_value(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        with pytest.raises(SerializationError, match="set cannot be cached") as caught:
            cache.get_or_load("set", lambda: {print}, 60)
        assert caught.value.value == {print}
        assert cache.get_or_load("set", lambda: [1], 60) == [1]  # the load lock was released


def test_value_in_a_foreign_format_is_reloaded(
    address: tuple[str, int], caplog: pytest.LogCaptureFixture
) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        for foreign in ("text", b"\xfc\x09" + bytes(30), b"\xfc\x01\x00p" + bytes(30)):
            cluster.set("foreign", foreign)
            assert cache.get_or_load("foreign", lambda: 1, 60) == 1
            assert cache.get("foreign") == 1
        assert [record.message.split(": ")[0] for record in caplog.records] == [
            f"reloading {describe_key('foreign')}"
        ] * 3


def test_wrong_type_key_is_bypassed_and_not_overwritten(
    address: tuple[str, int], caplog: pytest.LogCaptureFixture
) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster, prefix="typed:")
        cluster.rpush("typed:1", "job")
        assert cache.get_or_load("1", lambda: "one", 60) == "one"
        assert cache.get_or_load("1", lambda: "two", 60, tags=["any"]) == "two"
        assert cache.get_or_load_many([1, 2], lambda ids: dict.fromkeys(ids, "many"), 60) == {
            1: "many",
            2: "many",
        }
        assert cache.get("2") == "many"  # unaffected by the wrong type of key 1
        assert cluster.lrange("typed:1", 0, -1) == [b"job"]
        assert len([one for one in caplog.records if describe_key("typed:1") in one.message]) == 3


def test_hung_loader_blocks_other_callers_only_until_the_load_timeout(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache, started, finish = Cache(cluster), threading.Event(), threading.Event()

        def hang() -> int:
            started.set()
            finish.wait()
            return 1

        with ThreadPoolExecutor(1) as pool:
            hanging = pool.submit(cache.get_or_load, "hanging", hang, 60, load_timeout=0.2)
            started.wait()
            with pytest.raises(LoadTimeoutError, match=r"loaded after 0\.4 s.*increase load_timeout"):
                cache.get_or_load("hanging", lambda: 2, 60, load_timeout=0.2)
            # A second `Cache`, like another process, sees only the load lock, which has expired.
            assert Cache(cluster).get_or_load("hanging", lambda: 3, 60, load_timeout=0.2) == 3
            finish.set()
            assert hanging.result() == 1
        assert cache.get("hanging") == 3


@pytest.mark.parametrize("backend", BACKENDS)
def test_hung_async_loader_is_cancelled(address: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*address) as cluster:
            cache = AsyncCache(cluster, prefix=backend)
            with pytest.raises(LoadTimeoutError):
                await cache.get_or_load("asleep", anyio.sleep_forever, 60, load_timeout=0.05)
            assert await cache.get_or_load("asleep", functools.partial(_async_identity, 5), 60) == 5

    anyio.run(main, backend=backend)


async def _async_identity(value: int) -> int:
    return value


def test_stale_value_is_served_during_the_background_refresh(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, Cache(cluster) as cache:
        finish = threading.Event()
        calls: list[int] = []

        @cache.cached(ttl=0.05, key="count", stale=60, early=0, background=True)
        def count() -> int:
            calls.append(len(calls))
            if len(calls) == 2:
                finish.wait()
            return len(calls)

        assert count() == 1
        wait_until(lambda: count() == 1 and len(calls) == 2, "the value to become stale")
        assert [count() for _ in range(20)] == [1] * 20
        finish.set()
        wait_until(lambda: count() > 1, "the new value")
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("pycluster-cache")]


def test_old_value_is_served_if_refresh_ahead_fails(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        answers = iter([1])
        load = functools.partial(next, answers)
        assert cache.get_or_load("failing", load, 60, refresh_ahead=59.999) == 1
        # The loader now raises, but the caller still gets the cached value.
        assert cache.get_or_load("failing", _fail, 60, refresh_ahead=59.999) == 1


def _fail() -> int:
    raise NotFoundError


def test_cache_calls_the_loader_directly_during_an_outage(caplog: pytest.LogCaptureFixture) -> None:
    with StandaloneValkey() as valkey, Cluster(*valkey.address, timeout_s=5, retries_max=0) as cluster:
        cache = Cache(cluster)
        assert cache.get_or_load("a", lambda: 1, 60, tags=["t"]) == 1
        valkey.server.stop()
        assert [cache.get_or_load("a", lambda: 2, 60, tags=["t"]) for _ in range(10)] == [2] * 10
        assert len(caplog.records) == 1
        with pytest.raises(Exception, match=r"reached|refused"):
            cache.invalidate("t")  # a failed invalidation must raise


def test_mixing_sync_and_async_apis_is_rejected(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, pytest.raises(UsageError, match="use AsyncCache instead"):
        Cache(cluster).cached(60)(_async_identity)
    with pytest.raises(UsageError, match="expected a Cluster, got AsyncCluster"):
        Cache(AsyncCluster(*address))  # type: ignore[arg-type]
    with pytest.raises(UsageError, match="use Cache instead"):
        AsyncCache(AsyncCluster(*address)).cached(60)(_fail)  # type: ignore[arg-type]


@pytest.mark.skipif(shutil.which("redis-server") is None, reason="redis-server is not installed")
def test_server_without_conditional_set_falls_back_to_a_script(tmp_path: Path) -> None:
    port = free_port()
    command = [
        "redis-server",
        "--port",
        str(port),
        "--bind",
        "127.0.0.1",
        "--dir",
        str(tmp_path),
        "--save",
        "",
    ]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL) as redis:
        try:
            wait_until(lambda: send_command(("127.0.0.1", port), "PING") == b"PONG", "redis-server to start")
            with Cluster("127.0.0.1", port) as cluster:
                cache = Cache(cluster)
                assert cache.get_or_load("a", lambda: 1, 60, refresh_ahead=59.999, tags=["t"]) == 1
                again = functools.partial(cache.get_or_load, "a", lambda: 2, 60, tags=["t"])
                wait_until(
                    lambda: again(refresh_ahead=59.999) == 2, "the value to be refreshed ahead of expiry"
                )
                cache.invalidate("t")
                assert cache.get_or_load("a", lambda: 3, 60, tags=["t"]) == 3
                with pytest.raises(NotFoundError):
                    cache.get_or_load("b", _fail, 60)
                assert cache.get_or_load("b", lambda: 4, 60) == 4
        finally:
            redis.kill()


@pytest.mark.usefixtures("long_holder_timeout")
@pytest.mark.parametrize("fork", FORKS)
def test_forked_child_does_not_wait_for_its_parents_in_flight_load(fork, address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, ThreadPoolExecutor(1) as pool:
        cache, started, finish = Cache(cluster), threading.Event(), threading.Event()

        def load() -> int:
            started.set()
            finish.wait()
            return 1

        cluster.delete("parents")
        loading = pool.submit(cache.get_or_load, "parents", load, 60)
        started.wait()
        reading, writing = os.pipe()
        if not (child := fork()):
            try:  # waits for the load lock, as another process would
                os.write(writing, b"%d" % cache.get_or_load("parents", lambda: 2, 60))
            finally:
                os._exit(0)
        finish.set()
        assert os.read(reading, 9) == b"1"
        os.waitpid(child, 0)
        os.close(reading)
        os.close(writing)
        assert loading.result() == 1


class Shop:
    """An application class with a method to cache."""

    def __init__(self, number: int) -> None:
        self.number, self.calls = number, 0

    def items(self, page: int = 1) -> list[int]:
        """List the items for sale."""
        self.calls += 1
        return [self.number, page]


def test_methods_are_cached_by_their_key_template(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        decorate = Cache(cluster).cached(ttl=60, key="shop:{self.number}:{page}", tags=["shop:{self.number}"])

        class Cached(Shop):
            items = decorate(Shop.items)

        first, same, other = Cached(1), Cached(1), Cached(2)
        assert [first.items(), first.items(page=1), same.items(1), other.items()] == [[1, 1]] * 3 + [[2, 1]]
        assert [first.calls, same.calls, other.calls] == [1, 0, 1]
        first.items.invalidate()
        assert same.items() == [1, 1]
        assert (same.calls, first.items.key(5), Cached.items.__doc__) == (
            1,
            "shop:1:5",
            "List the items for sale.",
        )


@pytest.mark.usefixtures("long_holder_timeout")
def test_waiting_for_a_remote_load_does_not_exhaust_the_connection_pool(address: tuple[str, int]) -> None:
    with Cluster(*address, pool_size_max=2) as cluster, Cluster(*address) as other:
        started, finish = threading.Event(), threading.Event()

        def load() -> int:
            started.set()
            finish.wait()
            return 1

        with ThreadPoolExecutor(21) as pool:
            loads = [pool.submit(Cache(other).get_or_load, f"busy{n}", load, 60) for n in range(10)]
            started.wait()
            wait_until(lambda: all(other.exists(f"busy{n}") for n in range(10)), "all load locks")
            cache = Cache(cluster)
            waiting = [pool.submit(cache.get_or_load, f"busy{n}", lambda: 2, 60) for n in range(10)]
            wait_until(lambda: len(cache._read_through.flights) == 10, "all callers to be waiting")
            start_s = time.monotonic()
            for _ in range(20):
                cluster.ping()
            # The pings did not queue behind the waiters, each of which blocks for one second at a time.
            assert time.monotonic() - start_s < 5
            finish.set()
            assert {one.result() for one in (*loads, *waiting)} == {1}
