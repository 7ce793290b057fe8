"""The Django cache backend, used the way Django and its applications use it."""

import asyncio
import datetime
import gc
import hashlib
import pickle
import random
import time
from collections import OrderedDict
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import anyio
import django
import pytest
from django.conf import settings
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache as default_cache
from django.http import HttpRequest, HttpResponse
from django.test import RequestFactory
from django.test.utils import override_settings
from django.utils.safestring import SafeString
from django.views.decorators.cache import cache_page
from support.ports import free_port

from pycluster.client import Cluster
from pycluster.client.errors import ClusterError, ResponseError, TryAgainError, UsageError
from pycluster.client.patterns import Cache, LockTimeoutError, SerializationError
from pycluster.client.patterns.django import ClusterCache, deletion
from pycluster.client.patterns.steps.steps import Sleep
from pycluster.supervisor.testing.local_cluster import LocalCluster

BACKEND = "pycluster.client.patterns.django.ClusterCache"
PICKLE = {"OPTIONS": {"serializer": "pickle"}}

settings.configure(USE_TZ=True, ALLOWED_HOSTS=["testserver"])
django.setup()


@pytest.fixture
def cache(scripted: tuple[str, int]) -> Iterator[ClusterCache]:
    backend = ClusterCache(url(scripted), {"KEY_PREFIX": "site[1]", **PICKLE})
    yield backend
    backend.clear()


def url(address: tuple[str, int]) -> str:
    return f"redis://{address[0]}:{address[1]}"


def about(ttl_s: int) -> object:
    """Match a TTL that was set to `ttl_s` at most 20 seconds ago."""
    return pytest.approx(ttl_s - 10, abs=10)


def test_basic_operations_follow_the_django_cache_api(cache: ClusterCache) -> None:
    today = {"day": datetime.date.today(), "sizes": (1, 2)}
    cache.set("a", today)
    assert (cache.get("a"), "a" in cache) == (today, True)
    assert (cache.get("none"), cache.get("none", 7)) == (None, 7)
    cache.set("none", None)
    assert cache.get("none", 7) is None
    assert [cache.add("a", 1), cache.add("b", 1), cache.delete("b"), cache.delete("b")] == [
        False,
        True,
        True,
        False,
    ]
    cache.set_many({"x": 1, "y": "2"}, timeout=60)
    assert cache.get_many(["x", "y", "z"]) == {"x": 1, "y": "2"}
    cache.delete_many(["x", "y"])
    assert cache.get_many(["x", "y"]) == {}
    assert cache.get_or_set("made", lambda: [1]) == [1]


def test_timeout_and_touch_set_the_ttl(cache: ClusterCache) -> None:
    cache.set("default", 1)
    cache.set("forever", bytes(3_000_000), timeout=None)
    cache.set("odd", "a", timeout=59.8)
    before_ms, ttl, after_ms = cache.pttl("odd"), cache.ttl("odd"), cache.pttl("odd")
    assert before_ms is not None
    assert after_ms is not None
    assert 40_000 < before_ms <= 59_800
    assert ttl in range((after_ms + 500) // 1_000, (before_ms + 500) // 1_000 + 1)
    assert [cache.ttl(key) for key in ("default", "forever", "missing")] == [about(300), None, 0]
    assert [cache.touch("forever", 50), cache.touch("default", None), cache.touch("missing")] == [
        True,
        True,
        False,
    ]
    assert [cache.ttl("forever"), cache.ttl("default")] == [about(50), None]
    assert cache.touch("default", None)
    for timeout in (0, -1):
        cache.set("default", 1, timeout=timeout)
        assert "default" not in cache


def test_incr_and_decr_run_on_the_server(cache: ClusterCache) -> None:
    cache.set("n", 41, timeout=60)
    assert [cache.incr("n"), cache.decr("n", 10), cache.get("n"), cache.ttl("n")] == [42, 32, 32, about(60)]
    with pytest.raises(ValueError, match="not found"):
        cache.incr("missing")
    cache.set("half", 1.5)
    with pytest.raises(ResponseError, match=r"^ERR value is not an integer or out of range$"):
        cache.incr("half")
    cache.set("flag", True)
    assert cache.get("flag") is True


def test_versions_and_prefixes_isolate_keys(cache: ClusterCache, scripted: tuple[str, int]) -> None:
    other = ClusterCache(url(scripted), {"KEY_PREFIX": "site1"})
    other.set("a", "other")
    cache.set("a", 1)
    cache.set("a", 2, version=2)
    assert [cache.get("a"), cache.get("a", version=2), cache.incr_version("a"), cache.get("a")] == [
        1,
        2,
        2,
        None,
    ]
    cache.clear()
    assert [cache.get("a", version=2), other.get("a")] == [None, "other"]
    other.clear()


def digest(text: str) -> str:
    return hashlib.sha256(text.encode()).hexdigest()


KEY_FUNCTIONS = {
    "default": None,
    "separator": lambda key, prefix, version: f"app/{prefix}/{version:d}/{key}",
    "suffix": lambda key, prefix, version: f"{key}|{version}|{prefix}",
    "hashed": lambda key, prefix, version: f"{prefix}#{version}#{digest(key)}",
    "long keys hashed": lambda key, prefix, version: (
        f"{prefix}={version}={key}" if len(key) < 200 else f"{prefix}={digest(f'{version}{key}')}"
    ),
    "long keys hashed without the prefix": lambda key, prefix, version: (
        f"{prefix}:{version}:{key}" if len(key) < 60 else f"h:{digest(f'{version}{key}')}"
    ),
    "long keys truncated": lambda key, prefix, version: (
        f"{prefix}:{version}:{key if len(key) < 100 else key[:60] + digest(key)}"
    ),
    "all hashed": lambda key, prefix, version: digest(f"{prefix}:{version}:{key}"),
}
UNRECOGNIZABLE_KEY_FUNCTIONS = {"identity": lambda key, prefix, version: key}


@pytest.fixture(scope="module")
def with_plain_port() -> Iterator[LocalCluster]:
    """A private cluster, as these tests compare the whole keyspace."""
    with LocalCluster(nodes=2, replicas=0, plain_port=0) as cluster:
        yield cluster


@pytest.mark.parametrize("prefix", ["", "site[1]"])
@pytest.mark.parametrize("function", [*KEY_FUNCTIONS, *UNRECOGNIZABLE_KEY_FUNCTIONS])
@pytest.mark.parametrize("port", ["plain", "cluster"])
def test_clear_deletes_only_the_keys_of_the_cache(
    with_plain_port: LocalCluster, port: str, function: str, prefix: str
) -> None:
    other_database = with_plain_port.plain_url
    location = other_database.removesuffix("/0") + "/2" if port == "plain" else with_plain_port.url
    key_function = (KEY_FUNCTIONS | UNRECOGNIZABLE_KEY_FUNCTIONS)[function]
    cache = ClusterCache(location, {"KEY_PREFIX": prefix, "KEY_FUNCTION": key_function})
    with Cluster.from_url(location) as client, Cluster.from_url(other_database) as other:
        client.flushall()
        other.set(cache.make_key("a"), "other database")
        client.rpush("celery", "job")
        client.set("rq:result:7", "done")
        client.set(f"{prefix}:admin:1:a", "of a cache with a longer prefix")
        Cache(client).set("of a cache pattern", 1, 600)
        foreign = set(client.keys())
        for clear in (cache.clear, lambda: asyncio.run(cache.aclear())):
            cache.set_many(
                {"a": 1, "b": "text", "long" * 50: 2, "large": random.Random(0).randbytes(1_100_000)}
            )
            cache.set("a", 2, version=25)
            clear()
            assert set(client.keys()) == foreign
            assert other.get(cache.make_key("a")) == b"other database"


@pytest.mark.parametrize("name", ["job", "{tagged}job"])
@pytest.mark.parametrize("function", ["default", "suffix", "all hashed", "identity"])
def test_clear_and_delete_pattern_keep_locks(with_plain_port: LocalCluster, function: str, name: str) -> None:
    key_function = (KEY_FUNCTIONS | UNRECOGNIZABLE_KEY_FUNCTIONS)[function]
    cache = ClusterCache(with_plain_port.url, {"KEY_FUNCTION": key_function})
    deletions: list[Callable[[], object]] = [cache.clear, lambda: asyncio.run(cache.aclear())]
    if function == "default":
        deletions.append(lambda: cache.delete_pattern("*"))
    with Cluster.from_url(with_plain_port.url) as client:
        client.flushall()
        with cache.lock(name, timeout=600), client.lock(cache.make_key("plain"), timeout=600):
            lock_keys = set(client.keys())
            for delete in deletions:
                cache.set_many({"text": "lock:", "sixteen-digits": 10**15})
                delete()
                assert set(client.keys()) == lock_keys
                assert not cache.lock(name).acquire(blocking=False)


@pytest.mark.parametrize("name", ["job", "{tagged}job"])
@pytest.mark.parametrize("token", ["worker-7", "7"])
def test_clear_and_delete_pattern_keep_locks_with_a_custom_token(
    with_plain_port: LocalCluster, name: str, token: str
) -> None:
    cache = ClusterCache(with_plain_port.url, {})
    with Cluster.from_url(with_plain_port.url) as client:
        client.flushall()
        lock = client.lock(cache.make_key(name), timeout=600)
        assert lock.acquire(token=token)
        lock_keys = set(client.keys())
        for delete in (cache.clear, lambda: asyncio.run(cache.adelete_pattern("*"))):
            cache.set("count", 7)
            client.set(cache.make_key("foreign"), token)
            delete()
            assert set(client.keys()) == lock_keys
        cache.set(name, 8)
        cache.clear()
        assert cache.get(name) is None


def test_clear_without_a_prefix_keeps_the_other_configured_caches(with_plain_port: LocalCluster) -> None:
    url = with_plain_port.url
    params: dict[str, dict[str, Any]] = {
        "default": {"LOCATION": url, "KEY_FUNCTION": UNRECOGNIZABLE_KEY_FUNCTIONS["identity"]},
        "sessions": {"LOCATION": [url], "KEY_PREFIX": "session"},
        "elsewhere": {"LOCATION": Path("/var/cache"), "KEY_PREFIX": "user"},
    }
    raw, sessions = ClusterCache(url, params["default"]), ClusterCache(url, params["sessions"])
    sessions.set_many({"name": "ada", "visits": 3})
    raw.set_many({"page": "text", "user:7:visits": 1})
    with override_settings(CACHES={alias: {"BACKEND": BACKEND, **one} for alias, one in params.items()}):
        raw.clear()
    assert raw.get_many(["page", "user:7:visits"]) == {}
    assert sessions.get_many(["name", "visits"]) == {"name": "ada", "visits": 3}


def test_clear_waits_a_limited_time_for_a_key_by_key_migration(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(deletion, "clock", SimpleNamespace(monotonic_ms=lambda: 0))
    steps = deletion._find_custom_locks([b"counter", b"migrating"])
    next(steps)
    assert isinstance(steps.send([1, TryAgainError("TRYAGAIN")]), Sleep)
    next(steps)
    with pytest.raises(StopIteration) as finished:
        steps.send([0])
    assert finished.value.value == {b"migrating"}

    monkeypatch.setattr(deletion, "MIGRATION_WAIT_MS", 0)
    steps = deletion._find_custom_locks([b"migrating"])
    next(steps)
    with pytest.raises(TryAgainError):
        steps.send([TryAgainError("TRYAGAIN")])


def test_clear_raises_if_an_integer_may_be_foreign(with_plain_port: LocalCluster) -> None:
    cache = ClusterCache(
        with_plain_port.url, {"KEY_FUNCTION": lambda key, prefix, version: key[::-1].upper()}
    )
    with Cluster.from_url(with_plain_port.url) as client:
        client.flushall()
        client.set("orders", 7)
        cache.set("page", "text")
        with pytest.raises(UsageError, match="'orders'"):
            cache.clear()
        assert client.keys() == [b"orders"]


def test_keys_are_deleted_by_pattern_on_all_nodes(cache: ClusterCache) -> None:
    cache.set_many({f"user:{number}:mail": number for number in range(1_500)})
    cache.set("other*", 1)
    assert cache.delete_pattern("user:1?:*") == 10
    assert cache.delete_pattern("user:*") == 1_490
    assert cache.get("other*") == 1


def test_patterns_follow_the_key_function_or_raise(with_plain_port: LocalCluster) -> None:
    suffixed, hashed = (
        ClusterCache(with_plain_port.url, {"KEY_PREFIX": "patterns", "KEY_FUNCTION": KEY_FUNCTIONS[name]})
        for name in ("suffix", "hashed")
    )
    suffixed.set("user:1", 1)
    assert suffixed.keys("user:*") == ["user:1"]
    assert suffixed.delete_pattern("user:*") == 1
    for method in (hashed.keys, hashed.delete_pattern):
        with pytest.raises(UsageError, match="KEY_FUNCTION"):
            method("user:*")


@pytest.mark.parametrize("function", [name for name in KEY_FUNCTIONS if name.startswith("long keys")])
def test_patterns_raise_while_a_long_key_is_hashed(with_plain_port: LocalCluster, function: str) -> None:
    cache = ClusterCache(with_plain_port.url, {"KEY_PREFIX": "long", "KEY_FUNCTION": KEY_FUNCTIONS[function]})
    cache.clear()
    long_key = "user:" + "x" * 200
    cache.set_many({"user:1": 1, long_key: 2})
    for method in (
        cache.keys,
        cache.delete_pattern,
        lambda pattern: asyncio.run(cache.adelete_pattern(pattern)),
        lambda pattern: asyncio.run(_first_key(cache, pattern)),
    ):
        with pytest.raises(UsageError, match="hashed this long key"):
            method("user:?")
    assert cache.get("user:1") is None
    cache.delete(long_key)
    cache.set("user:2", 2)
    assert (cache.keys("user:*"), cache.delete_pattern("user:*")) == (["user:2"], 1)


async def _first_key(cache: ClusterCache, pattern: str) -> str:
    return await anext(cache.aiter_keys(pattern))


def test_cache_lock_is_exclusive(cache: ClusterCache) -> None:
    with cache.lock("job", timeout=5), pytest.raises(LockTimeoutError):
        cache.lock("job", blocking_timeout=0).acquire()


def test_nonblocking_cache_lock_does_not_wait(cache: ClusterCache) -> None:
    with cache.lock("busy", timeout=600):
        assert cache.lock("busy", blocking=False).acquire() is False
        with pytest.raises(LockTimeoutError, match="without blocking"), cache.lock("busy", blocking=False):
            pytest.fail("acquired a held lock")
        with pytest.raises(LockTimeoutError, match=r"after 0\.01 s"):
            cache.lock("busy", blocking=False, blocking_timeout=0.01).acquire(blocking=True)


def test_cache_lock_survives_the_deletion_of_a_value_that_replaced_it(cache: ClusterCache) -> None:
    for write in (
        lambda: cache.set("shared", 1),
        lambda: cache.set("shared", "text", xx=True),
        lambda: cache.set_many({"shared": "text"}),
    ):
        with cache.lock("shared", timeout=600):
            write()
            assert cache.delete("shared")
            assert not cache.lock("shared").acquire(blocking=False)


def test_async_methods_match_the_sync_methods(cache: ClusterCache) -> None:
    async def main() -> None:
        await cache.aset("a", {"b": 1})
        assert cache.get("a") == {"b": 1} == await cache.aget("a")
        await cache.aset_many({"n": 1, "m": 2})
        assert await cache.aget_many(["n", "m", "o"]) == {"n": 1, "m": 2}
        assert [await cache.aincr("n", 4), await cache.adecr("n")] == [5, 4]
        assert [await cache.aadd("n", 1), await cache.ahas_key("n"), await cache.atouch("n", 90)] == [
            False,
            True,
            True,
        ]
        assert await cache.attl("n") == about(90)
        assert [await cache.adelete("n"), await cache.adelete("n")] == [True, False]
        assert await cache.aget_or_set("new", 3) == 3
        async with cache.alock("job"):
            with pytest.raises(LockTimeoutError, match="without blocking"):
                await cache.alock("job", blocking=False).__aenter__()
        assert await cache.adelete_pattern("*") == 3
        await cache.adelete_many(["a"])
        await cache.aclear()

    for _ in range(2):  # each run has its own event loop
        anyio.run(main, backend="asyncio")


def test_arbitrary_objects_require_opting_in_to_pickle(scripted: tuple[str, int]) -> None:
    plain = ClusterCache(url(scripted), {})
    with pytest.raises(SerializationError, match="PICKLE"):
        plain.set("response", HttpResponse("hello"))
    plain.set("fragment", SafeString("<b>"))
    plain.set("row", OrderedDict(a=1))
    assert [plain.get("fragment"), plain.get("row")] == ["<b>", {"a": 1}]
    with pytest.raises(UsageError, match="json, msgpack, pickle"):
        ClusterCache(url(scripted), {"OPTIONS": {"serializer": "yaml"}})


def test_sessions_and_cached_pages_work(scripted: tuple[str, int]) -> None:
    caches: dict[str, Any] = {"default": {"BACKEND": BACKEND, "LOCATION": url(scripted), **PICKLE}}
    calls = []

    @cache_page(60)  # type: ignore[untyped-decorator]
    def view(request: HttpRequest) -> HttpResponse:
        calls.append(request.path)
        return HttpResponse(f"page {len(calls)}")

    with override_settings(CACHES=caches):
        session = SessionStore()
        session["user"] = 7
        session.save()
        assert SessionStore(session.session_key)["user"] == 7
        pages = [view(RequestFactory().get("/a")).content for _ in range(3)]
        assert (pages, calls) == ([b"page 1"] * 3, ["/a"])
        default_cache.clear()
        assert view(RequestFactory().get("/a")).content == b"page 2"


def test_django_redis_extensions_are_supported(cache: ClusterCache) -> None:
    assert [cache.set("a", 1, nx=True), cache.set("a", 2, nx=True), cache.set("b", 1, xx=True)] == [
        True,
        False,
        False,
    ]
    assert cache.set("a", 3, xx=True) is True
    cache.set("large", bytes(3_000_000), timeout=60)
    cache.set("user:1", "ada")
    assert sorted(cache.keys("*")) == ["a", "large", "user:1"]
    assert list(cache.iter_keys("user:*", itersize=5)) == ["user:1"]
    assert [cache.expire("a", 50), cache.ttl("a"), cache.persist("a"), cache.ttl("a")] == [
        True,
        about(50),
        True,
        None,
    ]
    assert cache.pexpire("a", 50_000)
    assert 20_000 < (cache.pttl("a") or 0) <= 50_000
    assert cache.expire_at("a", datetime.datetime.now() + datetime.timedelta(seconds=30))
    assert 10 < (cache.ttl("a") or 0) <= 30
    assert cache.pexpire_at("a", (time.time() + 50) * 1_000)
    assert 30 < (cache.ttl("a") or 0) <= 50
    lock = cache.lock("job", timeout=5, sleep=0.1)
    assert lock.acquire(blocking=False)
    other = cache.lock("job", timeout=5)
    assert not other.acquire(blocking=False)
    assert not other.acquire(blocking_timeout=0.01)
    assert [lock.locked(), lock.owned(), other.owned(), lock.extend(20), lock.reacquire()] == [
        True,
        True,
        False,
        True,
        True,
    ]
    lock.release()
    assert [lock.locked(), lock.owned()] == [False, False]
    assert cache.delete_pattern("*") == 3


def test_touch_extends_the_ttl_of_all_parts_of_a_large_value(
    cache: ClusterCache, scripted: tuple[str, int]
) -> None:
    cache.set("large", bytes(2_500_000), timeout=60)
    assert cache.touch("large", 600)
    with Cluster(*scripted) as cluster:
        ttls = {cluster.pttl(key) // 100_000 for key in cluster.scan_iter("site?1?:1:large*")}
    assert ttls == {5}


def test_location_accepts_several_urls_in_one_string(scripted: tuple[str, int]) -> None:
    for separator in (",", ";", ", "):
        cache = ClusterCache(f"redis://127.0.0.1:1{separator}{url(scripted)}", {"KEY_PREFIX": "several"})
        cache.set("a", 1)
        assert cache.get("a") == 1
        cache.clear()


def test_ignore_exceptions_returns_defaults_during_an_outage() -> None:
    cache = ClusterCache(f"redis://127.0.0.1:{free_port()}", {"OPTIONS": {"IGNORE_EXCEPTIONS": True}})
    assert [cache.get("a", 5), cache.set("a", 1), cache.get_many(["a"]), "a" in cache] == [
        5,
        False,
        {},
        False,
    ]
    assert [cache.delete("a"), cache.get_or_set("a", 7), cache.ttl("a")] == [False, 7, 0]
    assert [cache.keys("*"), cache.delete_pattern("*")] == [[], 0]
    with cache.lock("job", outage="allow"):
        cache.clear()
    with pytest.raises(ClusterError):
        ClusterCache(f"redis://127.0.0.1:{free_port()}", {}).get("a")


def test_sessions_can_be_saved_during_an_outage() -> None:
    location = f"redis://127.0.0.1:{free_port()}"
    caches = {"default": {"BACKEND": BACKEND, "LOCATION": location, "OPTIONS": {"ignore_exceptions": True}}}

    async def save_async() -> None:
        session = SessionStore()
        await session.aset("user", 7)
        await session.asave()

    with override_settings(CACHES=caches):
        session = SessionStore()
        session["user"] = 7
        session.save()
        assert SessionStore(session.session_key).get("user") is None
        asyncio.run(save_async())
        assert default_cache.add("a", 1)


def test_finished_event_loops_leak_no_connections(cache: ClusterCache) -> None:
    """Under WSGI, each async view runs in its own event loop."""

    async def view() -> None:
        await cache.aset("a", 1)

    def open_files() -> int:
        return len(list(Path("/proc/self/fd").iterdir()))

    def serve() -> None:
        asyncio.run(view())
        cache.close()

    serve()
    gc.collect()  # unclosed clients of earlier tests would otherwise be finalized between the counts
    before = open_files()
    for _ in range(5):
        serve()
    assert open_files() == before


def test_value_in_a_foreign_format_is_treated_as_a_miss(
    scripted: tuple[str, int], caplog: pytest.LogCaptureFixture
) -> None:
    """This happens after switching from Django's built-in backend or changing the serializer."""
    pickled, plain = (ClusterCache(url(scripted), {"KEY_PREFIX": "changed", **one}) for one in (PICKLE, {}))
    with Cluster(*scripted) as cluster:
        pickled.set("before", {1, 2})
        cluster.set(plain.make_key("foreign"), pickle.dumps("text"))
        cluster.rpush(plain.make_key("list"), "job")
        cluster.set(plain.make_key("lock"), "0123456789abcdef" * 2)
        names = ["before", "foreign", "list", "lock"]
        assert [plain.get(name, "default") for name in names] == ["default"] * 4
        assert plain.get_many(names) == {}
        assert len(caplog.records) == 8
        assert [plain.get_or_set(name, "new", 60) for name in names] == ["new"] * 4
        assert plain.get_many(names) == {"before": "new", "foreign": "new"}
        assert not plain.add("before", "newer")
        assert cluster.lrange(plain.make_key("list"), 0, -1) == [b"job"]
    plain.clear()


@pytest.mark.parametrize("value", [5, "text", random.Random(1).randbytes(3_000_000)], ids=type)
def test_value_with_an_invalidated_tag_is_missing_for_every_method(cache: ClusterCache, value: Any) -> None:
    for key in "abc":
        cache.set(key, value, None, tags=["red", "blue"])
    assert cache.incr_version("c") == 2
    assert (cache.get("a"), cache.get("c", version=2), cache.has_key("a")) == (value, value, True)
    assert not cache.add("a", "other")
    cache.invalidate("blue")
    assert (cache.get("a"), cache.get("c", version=2), cache.get_many(["a", "b"])) == (None, None, {})
    assert (cache.has_key("a"), cache.ttl("a"), cache.touch("a")) == (False, 0, False)
    assert not cache.set("a", "other", xx=True)
    assert cache.add("a", "other")
    assert cache.get("a") == "other"


def test_persist_extends_the_lifetime_of_the_tags(cache: ClusterCache) -> None:
    cache.set("a", "text", 10, tags=["short"])
    assert cache.persist("a")
    assert cache._client.ttl("site[1]:tag:short") > 10 * 365 * 86_400


def test_get_or_set_does_not_keep_a_value_whose_tag_was_invalidated_meanwhile(cache: ClusterCache) -> None:
    def compute() -> str:
        cache.invalidate("red")
        return "old"

    assert cache.get_or_set("a", compute, tags=["red"]) == "old"
    assert asyncio.run(cache.aget_or_set("a", "new", tags=["red"])) == "new"
    assert cache.get_or_set("a", "newer", tags=["red"]) == "new"
    asyncio.run(cache.ainvalidate("red"))
    assert cache.get("a") is None


@pytest.mark.parametrize("is_async", [False, True])
def test_cached_results_are_ordinary_keys_of_the_cache(cache: ClusterCache, is_async: bool) -> None:
    numbers = iter(range(100))

    async def load_async(user: int) -> int:
        return next(numbers)

    decorate = cache.cached(60, key="user:{user}", tags=["user:{user}"])
    function: Any = decorate(load_async) if is_async else decorate(lambda user: next(numbers))

    def call() -> Any:
        return asyncio.run(function(7)) if is_async else function(7)

    assert asyncio.iscoroutinefunction(function) == is_async
    assert (call(), call(), cache.get("user:7"), cache.keys("*")) == (0, 0, 0, [function.key(7)])
    removals: list[Callable[[], object]] = [
        lambda: cache.delete("user:7"),
        lambda: cache.invalidate("user:7"),
        lambda: function.invalidate(7),
        lambda: asyncio.run(function.ainvalidate(7)),
        lambda: cache.delete_pattern("user:*"),
        cache.clear,
    ]
    for number, remove in enumerate(removals, 1):
        remove()
        assert (call(), call()) == (number, number)


def test_cached_methods_are_separate_per_version_and_cleared_without_a_key_prefix(
    scripted: tuple[str, int],
) -> None:
    def define(version: int, result: str) -> tuple[ClusterCache, Any]:
        params = {"VERSION": version, "KEY_FUNCTION": lambda key, _prefix, version: f"{key}/{version}"[::-1]}
        backend = ClusterCache(url(scripted), params)

        class Shop:
            number = 3

            @backend.cached(60, key="shop:{self.number}")
            def name(self) -> str:
                return result

        return backend, Shop()

    assert [define(*one)[1].name() for one in ((1, "a"), (1, "b"), (2, "c"))] == ["a", "a", "c"]
    backend, shop = define(1, "d")
    backend.clear()
    assert shop.name() == "d"


def test_cached_function_runs_during_an_outage_only_with_ignore_exceptions() -> None:
    def define(ignore: bool) -> Any:
        options = {"ignore_exceptions": ignore, "timeout_s": 0.2}
        return ClusterCache(location, {"OPTIONS": options}).cached(60, key="one")(lambda: 1)

    location = f"redis://127.0.0.1:{free_port()}"
    assert define(True)() == 1
    with pytest.raises(ClusterError):
        define(False)()


def test_cached_rejects_views(cache: ClusterCache) -> None:
    with pytest.raises(UsageError, match="cannot cache the view"):
        cache.cached(60)(lambda request: HttpResponse())
    view = cache.cached(60, key="page")(lambda request: HttpResponse())
    with pytest.raises(UsageError, match="cannot cache the view"):
        view(RequestFactory().post("/"))
