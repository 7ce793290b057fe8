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
from client_servers.valkey import ValkeyAlone, ask
from starlette.exceptions import HTTPException
from support.ports import free_port
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import (
    MSGPACK,
    AsyncCache,
    Cache,
    LoadTimeoutError,
    SerializationError,
)

BACKENDS = ("trio", "asyncio")


class NothingThereError(LookupError):
    """The exception raised by the loaders in these tests."""


def _process(address: tuple[str, int], key: str, threads: int, start: Any) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)

        def load() -> int:
            time.sleep(0.3)
            return cluster.incr(f"{key}:loads")

        start.wait()
        with ThreadPoolExecutor(threads) as pool:
            results = list(pool.map(lambda _: cache.get_or_load(key, load, 60), range(threads)))
        cluster.execute("RPUSH", f"{key}:results", *results)


def test_misses_of_many_threads_in_several_processes_are_one_load(address: tuple[str, int]) -> None:
    forked = multiprocessing.get_context("fork")
    start = forked.Barrier(3)
    workers = [forked.Process(target=_process, args=(tuple(address), "once", 40, start)) for _ in range(3)]
    for worker in workers:
        worker.start()
    for worker in workers:
        worker.join(60)
        assert worker.exitcode == 0
    with Cluster(*address) as cluster:
        assert cluster.execute("LRANGE", "once:results", 0, -1) == [b"1"] * 120


def test_a_function_keeps_its_results_by_argument_until_they_are_invalid(address: tuple[str, int]) -> None:
    with Cluster(*address, decode_responses=True) as cluster:
        cache = Cache(cluster, prefix="store:", serializer=MSGPACK)
        calls = []

        @cache.cached(ttl=60, tags=["user:{user}", "all"])
        def profile(user: int, *, full: bool = False) -> tuple[int, bool] | None:
            """Return a user's profile."""
            calls.append(user)
            return (user, full) if user else None

        assert profile.__doc__ == "Somebody's profile."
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
def test_tasks_share_a_load_and_one_that_is_cancelled_passes_it_on(
    address: tuple[str, int], backend: str
) -> None:
    async def play() -> None:
        async with AsyncCluster(*address) as cluster:
            cache = AsyncCache(cluster, prefix=backend)
            loading = anyio.Event()
            results: list[list[int]] = []
            calls = 0

            @cache.cached(ttl=60)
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

    anyio.run(play, backend=backend)


def test_what_a_loader_raises_reaches_everybody_and_is_not_kept(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        answers = iter([NothingThereError("a"), "there"])
        calling = threading.Barrier(10)

        def load() -> str:
            time.sleep(0.3)
            answer = next(answers)
            if isinstance(answer, Exception):
                raise answer
            return str(answer)

        def call(_: int) -> str:
            calling.wait()
            try:
                return cache.get_or_load("raising", load, 60)
            except NothingThereError as exc:
                return f"raised {exc}"

        with ThreadPoolExecutor(10) as pool:
            assert set(pool.map(call, range(10))) == {"raised a"}
        assert cache.get_or_load("raising", load, 60) == "there"


def test_errors_that_mean_absent_are_remembered(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        calls = []

        @Cache(cluster).cached(ttl=60, absent_ttl=30, absent_errors=(NothingThereError,))
        def find(name: str) -> str:
            calls.append(name)
            raise NothingThereError(name)

        for _ in range(3):
            with pytest.raises(NothingThereError, match="ada"):
                find("ada")
        assert calls == ["ada"]
        assert 29_000 < cluster.pttl(find.key("ada")) <= 30_000


def test_subclasses_of_absent_errors_are_remembered_with_their_attributes(
    address: tuple[str, int], caplog: pytest.LogCaptureFixture
) -> None:
    with Cluster(*address) as cluster:
        calls = []

        @Cache(cluster).cached(ttl=60, absent_errors=[LookupError, HTTPException])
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


def test_an_exception_that_cannot_be_stored_is_raised_where_it_happened(address: tuple[str, int]) -> None:
    """Applies to the loading client and to a waiting client, with and without `absent_errors`."""
    failing = threading.Event()

    def load() -> str:
        error = NothingThereError("no user")
        error.response = object()  # type: ignore[attr-defined]
        failing.set()
        time.sleep(0.1)
        raise error

    def call(settings: dict[str, Any]) -> bool:
        with Cluster(*address) as other, pytest.raises(NothingThereError) as caught:
            Cache(other).get_or_load("unkept", load, 60, **settings)
        return type(caught.value.response) is object  # type: ignore[attr-defined]

    for settings in ({}, {"absent_errors": NothingThereError}):
        failing.clear()
        with ThreadPoolExecutor(2) as pool:
            first = pool.submit(call, settings)
            failing.wait(10)
            assert pool.submit(call, settings).result()
            assert first.result()


def test_what_cannot_be_stored_is_an_error_that_has_the_value(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        with pytest.raises(SerializationError, match="set cannot be cached") as caught:
            cache.get_or_load("set", lambda: {1}, 60)
        assert caught.value.value == {1}
        assert cache.get_or_load("set", lambda: [1], 60) == [1]  # the load lock was released


def test_what_others_wrote_is_loaded_again(
    address: tuple[str, int], caplog: pytest.LogCaptureFixture
) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        for foreign in ("text", b"\xfc\x09" + bytes(30), b"\xfc\x01\x00p" + bytes(30)):
            cluster.set("foreign", foreign)
            assert cache.get_or_load("foreign", lambda: 1, 60) == 1
            assert cache.get("foreign") == 1
        assert [record.message.split(": ")[0] for record in caplog.records] == ["foreign is loaded again"] * 3


def test_a_list_under_a_values_name_stays_and_the_loader_is_called(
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
        assert len([one for one in caplog.records if "typed:1" in one.message]) == 3


def test_a_loader_that_hangs_holds_others_up_for_its_time_only(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache, started, end = Cache(cluster), threading.Event(), threading.Event()

        def hang() -> int:
            started.set()
            end.wait()
            return 1

        with ThreadPoolExecutor(1) as pool:
            hanging = pool.submit(cache.get_or_load, "hanging", hang, 60, load_timeout=0.2)
            started.wait()
            with pytest.raises(LoadTimeoutError, match=r"still being loaded after 0\.4 s"):
                cache.get_or_load("hanging", lambda: 2, 60, load_timeout=0.2)
            # A second `Cache`, like another process, sees only the load lock, which has expired.
            assert Cache(cluster).get_or_load("hanging", lambda: 3, 60, load_timeout=0.2) == 3
            end.set()
            assert hanging.result() == 1
        assert cache.get("hanging") == 3


@pytest.mark.parametrize("backend", BACKENDS)
def test_an_async_loader_that_hangs_is_cancelled(address: tuple[str, int], backend: str) -> None:
    async def play() -> None:
        async with AsyncCluster(*address) as cluster:
            cache = AsyncCache(cluster, prefix=backend)
            with pytest.raises(LoadTimeoutError):
                await cache.get_or_load("asleep", anyio.sleep_forever, 60, load_timeout=0.05)
            assert await cache.get_or_load("asleep", functools.partial(_soon, 5), 60) == 5

    anyio.run(play, backend=backend)


async def _soon(value: int) -> int:
    return value


def test_a_stale_value_is_returned_while_one_caller_loads_it_again(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, Cache(cluster) as cache:
        end = threading.Event()
        calls: list[int] = []

        @cache.cached(ttl=0.05, stale=60, early=0)
        def count() -> int:
            calls.append(len(calls))
            if len(calls) == 2:
                end.wait()
            return len(calls)

        assert count() == 1
        wait_until(lambda: count() == 1 and len(calls) == 2, "the value getting stale")
        assert [count() for _ in range(20)] == [1] * 20
        end.set()
        wait_until(lambda: count() > 1, "the new value")
    assert not [thread for thread in threading.enumerate() if thread.name.startswith("pycluster-cache")]


def test_a_value_that_cannot_be_loaded_again_is_used_to_its_end(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster)
        answers = iter([1])
        load = functools.partial(next, answers)
        assert cache.get_or_load("failing", load, 60, refresh_ahead=59.999) == 1
        # The loader now raises, but the caller still gets the cached value.
        assert cache.get_or_load("failing", _fail, 60, refresh_ahead=59.999) == 1


def _fail() -> int:
    raise NothingThereError


def test_without_a_cluster_functions_are_called(caplog: pytest.LogCaptureFixture) -> None:
    with ValkeyAlone() as valkey, Cluster(*valkey.address, timeout_s=5, retries_max=0) as cluster:
        cache = Cache(cluster)
        assert cache.get_or_load("a", lambda: 1, 60, tags=["t"]) == 1
        valkey.server.stop()
        assert [cache.get_or_load("a", lambda: 2, 60, tags=["t"]) for _ in range(10)] == [2] * 10
        assert len(caplog.records) == 1
        with pytest.raises(Exception, match=r"reached|refused"):
            cache.invalidate("t")  # a failed invalidation must raise


def test_a_function_needs_the_cache_of_its_kind(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, pytest.raises(UsageError, match="needs an AsyncCache"):
        Cache(cluster).cached(60)(_soon)
    with pytest.raises(UsageError, match="a Cluster is needed here, not AsyncCluster"):
        Cache(AsyncCluster(*address))  # type: ignore[arg-type]
    with pytest.raises(UsageError, match="needs a Cache"):
        AsyncCache(AsyncCluster(*address)).cached(60)(_fail)  # type: ignore[arg-type]


def test_a_value_of_many_megabytes_lies_in_several_keys(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster, compress_above=None)
        value = bytes(range(256)) * 4 * 1024 * 3
        assert cache.get_or_load("large", lambda: value, 60) == value
        assert cache.get("large") == value
        parts = list(cluster.scan_iter("large:part:*"))
        assert len(parts) == 3
        cluster.delete(parts[0])
        assert cache.get("large") is None
        assert cache.get_or_load("large", lambda: "small", 60) == "small"


@pytest.mark.skipif(shutil.which("redis-server") is None, reason="redis-server is not installed")
def test_servers_that_cannot_compare_run_a_script_instead(tmp_path: Path) -> None:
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
            wait_until(lambda: ask(("127.0.0.1", port), "PING") == b"PONG", "starting redis-server")
            with Cluster("127.0.0.1", port) as cluster:
                cache = Cache(cluster)
                assert cache.get_or_load("a", lambda: 1, 60, refresh_ahead=59.999, tags=["t"]) == 1
                again = functools.partial(cache.get_or_load, "a", lambda: 2, 60, tags=["t"])
                wait_until(lambda: again(refresh_ahead=59.999) == 2, "a value that is a millisecond old")
                cache.invalidate("t")
                assert cache.get_or_load("a", lambda: 3, 60, tags=["t"]) == 3
                with pytest.raises(NothingThereError):
                    cache.get_or_load("b", _fail, 60)
                assert cache.get_or_load("b", lambda: 4, 60) == 4
        finally:
            redis.kill()


def test_a_child_does_not_wait_for_what_its_parent_was_loading(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, ThreadPoolExecutor(1) as pool:
        cache, started, end = Cache(cluster), threading.Event(), threading.Event()

        def load() -> int:
            started.set()
            end.wait()
            return 1

        loading = pool.submit(cache.get_or_load, "parents", load, 60)
        started.wait()
        reading, writing = os.pipe()
        if not (child := os.fork()):
            try:  # waits for the load lock, as another process would
                os.write(writing, b"%d" % cache.get_or_load("parents", lambda: 2, 60))
            finally:
                os._exit(0)
        end.set()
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


def test_methods_are_cached_by_what_their_key_names(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        decorate = Cache(cluster).cached(ttl=60, key="shop:{self.number}:{page}", tags=["shop:{self.number}"])

        class Cached(Shop):
            items = decorate(Shop.items)

        first, same, other = Cached(1), Cached(1), Cached(2)
        assert [first.items(), first.items(page=1), same.items(1), other.items()] == [[1, 1]] * 3 + [[2, 1]]
        assert [first.calls, same.calls, other.calls] == [1, 0, 1]
        first.items.invalidate()
        assert same.items() == [1, 1]
        assert (same.calls, first.items.key(5), Cached.items.__doc__) == (1, "shop:1:5", "What is sold.")


def test_who_waits_for_another_process_leaves_connections_to_commands(address: tuple[str, int]) -> None:
    with Cluster(*address, pool_size_max=2) as cluster, Cluster(*address) as other:
        started, end = threading.Event(), threading.Event()

        def load() -> int:
            started.set()
            end.wait()
            return 1

        with ThreadPoolExecutor(21) as pool:
            loads = [pool.submit(Cache(other).get_or_load, f"busy{n}", load, 60) for n in range(10)]
            started.wait()
            wait_until(lambda: all(other.exists(f"busy{n}") for n in range(10)), "all load locks")
            cache = Cache(cluster)
            waiting = [pool.submit(cache.get_or_load, f"busy{n}", lambda: 2, 60) for n in range(10)]
            wait_until(lambda: len(cache._read_through.flights) == 10, "all waiting")
            began_s = time.monotonic()
            for _ in range(20):
                cluster.ping()
            # The pings did not queue behind the waiters, each of which blocks for one second at a time.
            assert time.monotonic() - began_s < 5
            end.set()
            assert {one.result() for one in (*loads, *waiting)} == {1}
