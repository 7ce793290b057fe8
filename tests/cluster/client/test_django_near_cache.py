"""The Django backend's near cache: consistency, expiry, threads, event loops, forks and failovers."""

import asyncio
import os
import signal
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import Any
from unittest import mock

import pytest
from asgiref.sync import sync_to_async
from asgiref.testing import ApplicationCommunicator
from client_servers.django_backend import BACKEND, url
from django.core.cache import cache as default_cache
from django.core.handlers.asgi import ASGIHandler
from django.http import HttpResponse
from django.test.utils import override_settings
from django.urls import path
from support.forks import FORKS, run_in_child
from support.processes import suspended
from support.waiting import wait_until

from pycluster.client import Cluster
from pycluster.client.errors import ConnectionLostError, UsageError
from pycluster.client.patterns import AsyncCache, Cache
from pycluster.client.patterns.django import ClusterCache, clear_script, near
from pycluster.client.patterns.django import cache as cache_module
from pycluster.client.patterns.django.near_registry import NEAR_CACHES
from pycluster.client.patterns.django.options import _parsed
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.near.tracking import TrackingConnection
from pycluster.supervisor.testing.local_cluster import LocalCluster

EVERY_KEY = {"hot_reads": 0, "bound": 600}


@pytest.fixture(autouse=True)
def stop_listeners() -> Iterator[None]:
    yield
    _parsed.clear()
    while NEAR_CACHES:
        NEAR_CACHES.popitem()[1].__exit__()


@pytest.fixture
def no_invalidations(monkeypatch: pytest.MonkeyPatch) -> None:
    """Discard the servers' messages, which would hide a copy that the process itself must drop."""
    monkeypatch.setattr(TrackingConnection, "_handle_push", lambda *_: None)


@pytest.fixture
def cache(pycluster_cluster: LocalCluster) -> Any:
    return backend(pycluster_cluster.url)


def backend(location: str, **options: Any) -> Any:
    return ClusterCache(location, {"OPTIONS": {"serializer": "pickle", "near_cache": EVERY_KEY, **options}})


def has_copy(cache: Any, key: str) -> bool:
    return cache.near_cache.lookup(cache.make_key(key)) is not MISSING


def warm(cache: Any, key: str) -> None:
    wait_until(lambda: cache.get(key) is not None and has_copy(cache, key), f"a local copy of {key}")


def test_clear_drops_the_copies_of_its_own_process(cache, no_invalidations):
    cache.set("cleared", "text")
    warm(cache, "cleared")
    cache.clear()
    assert cache.get("cleared") is None


def test_clear_of_another_process_invalidates_copies(cache, monkeypatch):
    monkeypatch.setattr(clear_script, "drop_all_copies", lambda: None)
    cache.set("cleared", "text")
    warm(cache, "cleared")
    cache.clear()
    wait_until(lambda: not has_copy(cache, "cleared"), "the invalidation")


@pytest.mark.parametrize("options", [{}, {"decode_responses": True, "protocol": 2}])
def test_hot_values_are_served_locally_until_another_client_changes_them(address, options):
    cache = backend(url(address), **options)
    values = {"integer": -7, "list": [1], "compressed": "x" * 50_000, "tagged": 3}
    for key, value in values.items():
        cache.set(key, value, None, tags=["group"] if key == "tagged" else [])
        warm(cache, key)
    with (
        mock.patch.object(BlockingDriver, "send") as send,
        mock.patch.object(Cluster, "run_each") as send_all,
    ):
        assert {key: cache.get(key) for key in values} == cache.get_many(values) == values
    assert (send.call_count, send_all.call_count) == (0, 0)
    with Cluster(*address) as other:
        other.incr(":1:integer")
        other.delete(":1:list", ":tag:group")
    expected = {"integer": -6, "compressed": values["compressed"]}
    wait_until(lambda: cache.get_many(values) == expected, "the invalidations")


WRITES: dict[str, tuple[tuple[Any, ...], Any]] = {
    "set": (("own", 2), 2),
    "set large": (("own", bytes(3_000_000)), bytes(3_000_000)),
    "set expired": (("own", 2, 0), None),
    "set_many": (({"own": 2},), 2),
    "incr": (("own",), 2),
    "decr": (("own",), 0),
    "touch": (("own", 0), None),
    "delete": (("own",), None),
    "delete_many": ((["own"],), None),
    "delete_pattern": (("ow*",), None),
    "incr_version": (("own",), None),
    "invalidate": (("owners",), None),
    "clear": ((), None),
}


@pytest.mark.usefixtures("no_invalidations")
@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("write", WRITES)
def test_process_reads_a_write_by_another_thread_and_alias(pycluster_cluster, cache, write, is_async):
    writer = backend(pycluster_cluster.url, near_cache=False, compress_above=None)
    (args, expected), method = WRITES[write], getattr(writer, "a" * is_async + write.split()[0])
    cache.set("own", 1, tags=["owners"] if write == "invalidate" else [])
    warm(cache, "own")
    with ThreadPoolExecutor(1) as pool:
        pool.submit(lambda: asyncio.run(method(*args)) if is_async else method(*args)).result()
    reads = cache.get("own"), asyncio.run(cache.aget("own")), cache.get_many(["own"]).get("own")
    assert reads == (expected,) * 3


@pytest.mark.usefixtures("no_invalidations")
def test_write_during_the_tracked_read_discards_the_copy(cache, monkeypatch):
    def write_then_finish(copy):
        cache.set("racing", "new")
        finish(copy)
        finished.set()

    finish, finished = cache.near_cache._finish_copy, threading.Event()
    monkeypatch.setattr(cache.near_cache, "_finish_copy", write_then_finish)
    cache.set("racing", "old")
    assert cache.get("racing") == "old"
    wait_until(finished.is_set, "the tracked read")
    assert cache.get("racing") == "new"


@pytest.mark.usefixtures("no_invalidations")
def test_concurrent_threads_never_read_less_than_their_own_increment(cache):
    def increment(_):
        return all(cache.incr("count") <= min(cache.get("count") for _ in range(5)) for _ in range(100))

    cache.set("count", 0)
    warm(cache, "count")
    with ThreadPoolExecutor(4) as pool:
        assert all(pool.map(increment, range(4)))
    assert cache.get("count") == 400


@pytest.mark.parametrize("write", [lambda cache: cache.set("lost", 2), lambda cache: cache.incr("lost")])
def test_write_with_an_unknown_outcome_drops_the_copy(cache: Any, write: Callable[[Any], object]) -> None:
    cache.set("lost", 1)
    warm(cache, "lost")
    error = ConnectionLostError(cache._client.primaries[0], "reset")
    with (
        mock.patch.object(BlockingDriver, "send", side_effect=error),
        mock.patch.object(Cluster, "run", side_effect=error),
        mock.patch.object(Cluster, "run_each", side_effect=lambda requests, *_: [error] * len(requests)),
        pytest.raises(ConnectionLostError),
    ):
        write(cache)
    assert not has_copy(cache, "lost")


def test_callers_share_no_mutable_object(cache):
    cache.set("cart", {"items": []})
    warm(cache, "cart")
    for cart in (cache.get("cart"), cache.get_many(["cart"])["cart"], asyncio.run(cache.aget("cart"))):
        cart["items"].append(1)
    assert cache.get("cart") == {"items": []}


def test_json_alias_does_not_unpickle_a_shared_copy(pycluster_cluster, cache):
    cache.set("pickled", [1])
    warm(cache, "pickled")
    assert backend(pycluster_cluster.url, serializer="json").get("pickled", "missing") == "missing"


def test_local_read_is_reported_to_running_loads(cache, monkeypatch):
    cache.set("input", 1)
    warm(cache, "input")
    reported: list[str] = []
    monkeypatch.setattr(cache_module, "process_loads", {object()})
    monkeypatch.setattr(cache_module, "check_plain_read", reported.append)
    assert (cache.get("input"), asyncio.run(cache.aget("input")), reported) == (1, 1, [":1:input"] * 2)


def test_large_values_and_results_of_cached_functions_are_not_copied(cache):
    cache.set_many({"large": "x" * near.COPY_BYTES_MAX, "small": 1})
    cache.cached(60, key="result")(lambda: 1)()
    assert len(cache.get_many(["large", "result", "absent"])) == 2
    warm(cache, "small")
    wait_until(lambda: not cache.near_cache._store.is_reserved(":1:large"), "the tracked read")
    assert len(cache.near_cache) == 1


@pytest.mark.usefixtures("no_invalidations")
def test_copy_expires_with_its_key(cache):
    cache.set("brief", 1, timeout=300)
    expiry_ns = time.monotonic_ns() + 300 * 10**9
    warm(cache, "brief")
    assert cache.near_cache.lookup(":1:brief", None, lambda: expiry_ns) is MISSING


@pytest.mark.filterwarnings("ignore:.*fork.*:DeprecationWarning")
@pytest.mark.parametrize("fork", FORKS)
def test_worker_forked_after_preloading_has_its_own_copies_and_invalidations(fork, cache):
    def work():
        assert not has_copy(cache, "preloaded")
        warm(cache, "preloaded")
        cache._client.set(":1:preloaded", 2)
        wait_until(lambda: cache.get("preloaded") == 2, "the invalidation in the worker")

    cache.set("preloaded", 1)
    warm(cache, "preloaded")
    with cache.near_cache._lock:
        run_in_child(fork, work)
    wait_until(lambda: cache.get("preloaded") == 2, "the invalidation in the parent")


async def counter_view(request):
    if request.method == "POST":
        await sync_to_async(default_cache.incr)("views")
    return HttpResponse(await default_cache.aget("views"))


urlpatterns = [path("", counter_view)]


@pytest.mark.usefixtures("no_invalidations")
def test_asgi_requests_share_copies_and_read_their_writes(pycluster_cluster, cache):
    async def request(method):
        scope = {"type": "http", "method": method, "path": "/", "headers": [(b"host", b"testserver")]}
        client = ApplicationCommunicator(ASGIHandler(), scope)
        await client.send_input({"type": "http.request"})
        _, response = await client.receive_output(60), await client.receive_output(60)
        await client.wait(60)
        return response["body"]

    config = {"BACKEND": BACKEND, "LOCATION": pycluster_cluster.url, "OPTIONS": {"near_cache": EVERY_KEY}}
    cache.set("views", 1)
    with override_settings(CACHES={"default": config}, ROOT_URLCONF=__name__), asyncio.Runner() as loop:
        wait_until(lambda: loop.run(request("GET")) == b"1" and has_copy(cache, "views"), "a local copy")
        cache._client.set(":1:views", 10)
        assert [loop.run(request(method)) for method in ("GET", "POST", "GET")] == [b"1", b"11", b"11"]


@pytest.mark.parametrize("is_async", [False, True])
@pytest.mark.parametrize("change", ["tag", "key", "clear", "remote tag", "remote key"])
def test_cached_function_is_served_locally_until_invalidated(pycluster_cluster, request, change, is_async):
    def load():
        return [next(loads)]

    async def load_async():
        return load()

    def call():
        return loop.run(function()) if is_async else function()

    if not change.startswith("remote"):
        request.getfixturevalue("no_invalidations")
    cache = backend(pycluster_cluster.url, near_cache={**EVERY_KEY, "functions": True})
    key, loads = f"function:{change.replace(' ', '-')}:{is_async}", iter(range(9))
    function = cache.cached(600, key=key, tags=[key], early=0)(load_async if is_async else load)
    with asyncio.Runner() as loop:
        wait_until(lambda: call() == [0] and len(cache.near_cache) == 1, "a local copy")
        with mock.patch.object(AsyncCache if is_async else Cache, "_fetch_remote") as fetch:
            call().append(1)
            assert (call(), fetch.call_count) == ([0], 0)
        assert cache.get(key) == [0]
        if change.startswith("remote"):
            cache._client.delete(f":tag:{key}" if change == "remote tag" else f":1:{key}")
            wait_until(lambda: len(cache.near_cache) == 0, "the invalidation")
        else:
            {"tag": partial(cache.invalidate, key), "key": function.invalidate, "clear": cache.clear}[
                change
            ]()
        assert call() == [1]


@pytest.mark.usefixtures("no_invalidations")
def test_copy_of_a_function_result_expires_when_the_result_becomes_stale(pycluster_cluster):
    cache = backend(pycluster_cluster.url, near_cache={**EVERY_KEY, "functions": True})
    function = cache.cached(100, key="fresh", stale=500)(lambda: 1)
    wait_until(lambda: function() == len(cache.near_cache), "a local copy")
    (copy,) = cache.near_cache._store._entries.values()
    assert copy.until_ns <= time.monotonic_ns() + 100 * 10**9


def test_hung_node_delays_neither_copies_nor_invalidations_of_other_shards():
    def is_copied(cache, value):
        return cache.get(healthy) == value and has_copy(cache, healthy)

    settings = {"cluster-node-timeout": "600000"}  # the supervisor must not restart the hung node
    with LocalCluster(nodes=2, replicas=0, settings=settings) as cluster, Cluster(*cluster.address) as other:
        hung, healthy = {other.primary_of(f":1:{key}"): key for key in "abcdefgh"}.values()
        info = other.execute("INFO", "server", node=other.primary_of(f":1:{hung}"))
        pid = int(info.partition(b"process_id:")[2].split()[0])
        connected, connecting = caches = [
            backend(cluster.url, timeout_s=seconds, connect_timeout_s=seconds) for seconds in (600, 601)
        ]
        connected.set_many({hung: 1, healthy: 1})
        for cache, key in (connected, hung), (connected, healthy), (connecting, healthy):
            warm(cache, key)
        with suspended(pid, must_survive=True):
            for cache in caches:
                cache.near_cache.record_read(f":1:{hung}", b"1")
            for value, cache in enumerate(caches * 2, start=2):
                other.set(f":1:{healthy}", value)
                wait_until(partial(is_copied, cache, value), "a copy of the new value")


def test_copy_of_a_hung_primary_expires_at_the_bound_and_async_callers_get_copies_after_the_failover():
    with LocalCluster(nodes=2, replicas=1) as cluster, Cluster(*cluster.address) as other:
        cache = backend(cluster.url, near_cache={"hot_reads": 0, "bound": 1})
        cache.set("price", 1)
        warm(cache, "price")
        wait_until(lambda: other.execute("WAIT", 1, 100) == 1, "the replica")
        pid = int(other.execute("INFO", "server").partition(b"process_id:")[2].split()[0])
        os.kill(pid, signal.SIGSTOP)
        bound_ns = time.monotonic_ns() + 10**9
        copy_at_bound = cache.near_cache.lookup(":1:price", None, lambda: bound_ns)
        os.kill(pid, signal.SIGKILL)
        assert copy_at_bound is MISSING
        with asyncio.Runner() as loop:

            def is_copied(price):
                is_past_bound, read = time.monotonic() > written_s + 1, loop.run(cache.aget("price"))
                assert read == price or not is_past_bound
                return read == price and has_copy(cache, "price")

            for price in (2, 3):
                other.set(":1:price", price)
                written_s = time.monotonic()
                wait_until(partial(is_copied, price), "a copy from the new primary")


@pytest.mark.parametrize(
    "option",
    [
        "perhaps",
        5,
        {"ttl": 1},
        {"size": 0},
        {"size": "many"},
        {"bound": None},
        {"bytes_max": 0},
        {"functions": "perhaps"},
    ],
)
def test_invalid_option_is_rejected(pycluster_cluster, option):
    with pytest.raises(UsageError, match=r"near_cache|size|bound"):
        backend(pycluster_cluster.url, near_cache=option)


def test_settings_are_parsed_from_strings(pycluster_cluster):
    texts = {"size": "1000", "bytes_max": "", "hot_reads": "3", "bound": "2.5", "functions": "true"}
    values = {"size": 1_000, "hot_reads": 3, "bound": 2.5, "functions": True}
    parsed, given = (
        ClusterCache(pycluster_cluster.url, {"OPTIONS": {"near_cache": one}}) for one in (texts, values)
    )
    assert parsed.near_cache is given.near_cache
