"""The Django cache backend, used the way Django and its applications use it."""

import asyncio
import contextlib
import datetime
import inspect
import pickle
import time
from collections import OrderedDict
from typing import Any

import anyio
import pytest
from client_servers.django_backend import BACKEND, PICKLE, about, url
from client_servers.django_backend import cache as cache
from django.contrib.sessions.backends.cache import SessionStore
from django.core.cache import cache as default_cache
from django.core.cache.backends.base import BaseCache
from django.http import HttpRequest, HttpResponse
from django.test import RequestFactory
from django.test.utils import override_settings
from django.utils.safestring import SafeString
from django.views.decorators.cache import cache_page
from support.ports import free_port

from pycluster.client import Cluster
from pycluster.client.errors import ClusterError, ResponseError, UsageError
from pycluster.client.patterns import LockTimeoutError, SerializationError
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.steps.steps import Send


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


def test_new_value_does_not_revive_a_deleted_lock(cache: ClusterCache) -> None:
    cache.lock("forced", timeout=600).acquire()
    assert cache.delete("forced")
    cache.set("forced", "text")
    with cache.lock("forced", blocking=False):
        assert cache.lock("forced").locked()


def test_deleted_lock_is_not_reported_as_locked(cache: ClusterCache) -> None:
    cache.lock("removed", timeout=600).acquire()
    cache.delete_many(["removed"])
    assert not cache.lock("removed").locked()


def test_empty_value_exists_unless_another_program_wrote_it(cache: ClusterCache) -> None:
    cache.set_many({"str": "", "bytes": b""})
    cache._client.set(cache.make_key("foreign"), b"")
    for key, exists in {"str": True, "bytes": True, "foreign": False}.items():
        results = cache.get(key) is not None, cache.has_key(key), cache.touch(key, 60), cache.touch(key, None)
        assert set(results) == {exists}
        cache.delete(key)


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
    with pytest.raises(SerializationError, match="""add "serializer": "pickle" to the cache's OPTIONS"""):
        plain.set("response", HttpResponse("hello"))
    with pytest.raises(UsageError, match="json, msgpack, pickle"):
        ClusterCache(url(scripted), {"OPTIONS": {"serializer": "yaml"}})


def test_json_accepts_containers_that_pickle_as_their_base_type(scripted: tuple[str, int]) -> None:
    class ReturnList(list[Any]):
        def __reduce__(self) -> Any:
            return list, (list(self),)

    plain = ClusterCache(url(scripted), {"KEY_PREFIX": "reduced"})
    page = {"count": 1, "results": ReturnList([{"id": 1}])}
    plain.set("page", page)
    assert repr(plain.get("page")) == repr(pickle.loads(pickle.dumps(page)))
    page["results"] = ReturnList([page])
    with pytest.raises(SerializationError):
        plain.set("page", page)


def test_json_returns_the_type_that_was_stored_or_refuses_the_value(scripted: tuple[str, int]) -> None:
    plain = ClusterCache(url(scripted), {"KEY_PREFIX": "exact"})
    for text in (SafeString("<b>"), "<b>\n"):
        plain.set("fragment", text)
        assert (plain.get("fragment"), type(plain.get("fragment"))) == (text, type(text))
    fragment = plain.cached(60, key="rendered")(lambda: SafeString("<b>"))
    assert [type(fragment()) for _ in range(2)] == [SafeString, SafeString]
    for value in (OrderedDict(a=1), [SafeString("<b>")]):
        with pytest.raises(SerializationError, match="pickle"):
            plain.set("subclass", value)
    with pytest.raises(SerializationError, match="SafeString"):
        plain.cached(60, key="nested")(lambda: [SafeString("<b>")])()


def test_unpicklable_value_raises_a_pickle_error(cache: ClusterCache) -> None:
    def load() -> Any:
        return lambda: None

    for store in (lambda: cache.set("a", load()), lambda: cache.add("a", load()), cache.cached(60)(load)):
        with pytest.raises(pickle.PickleError) as raised:
            store()
        assert isinstance(raised.value, SerializationError)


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


def test_incr_returns_all_64_bits(cache: ClusterCache) -> None:
    cache.set("n", 2**63 - 3)
    assert [cache.incr("n"), cache.decr("n", 2**62 + 1)] == [2**63 - 2, 2**62 - 3]


def test_socket_timeouts_of_none_select_the_defaults(scripted: tuple[str, int]) -> None:
    options = {"SOCKET_TIMEOUT": None, "SOCKET_CONNECT_TIMEOUT": None}
    assert ClusterCache(url(scripted), {"OPTIONS": options}).get("absent", 1) == 1


def test_no_inherited_async_method_uses_the_thread_of_the_orm() -> None:
    inherited = {
        name
        for name, method in vars(BaseCache).items()
        if inspect.iscoroutinefunction(method) and getattr(ClusterCache, name) is method
    }
    assert inherited == {"adecr", "adecr_version"}  # they only call `aincr` and `aincr_version`


def test_backends_share_parsed_options_until_the_options_change() -> None:
    params: dict[str, Any] = {"OPTIONS": {"compress_above": 1}}
    first, second = (ClusterCache("redis://127.0.0.1", params) for _ in range(2))
    assert first._values is second._values
    params["OPTIONS"]["enabled"] = False
    assert not ClusterCache("redis://127.0.0.1", params).enabled


def test_get_or_set_replaces_an_undecodable_value_with_a_valid_header(cache: ClusterCache) -> None:
    cache._client.set(cache.make_key("corrupt"), cache._values.encode("text")[:-3])
    assert (cache.get_or_set("corrupt", "new"), cache.get("corrupt")) == ("new", "new")


def test_lock_acquired_just_before_the_set_command_stays_held(cache: ClusterCache) -> None:
    lock, steps = (
        cache.lock("raced", timeout=600),
        cache._values.set({cache.make_key("raced"): "text"}, 60_000),
    )

    def interleave() -> Any:
        batch: Any = next(steps)
        replies = []
        for request in batch.requests:
            if request.args[0] == "SET":
                lock.acquire()
            replies.append((yield Send(request)))
        reply = replies
        with contextlib.suppress(StopIteration):
            while True:
                reply = yield steps.send(reply)

    cache.run(interleave())
    assert cache.delete("raced")
    assert not cache.lock("raced").acquire(blocking=False)
    lock.release()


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
    with cache.lock("job", outage="allow"):
        assert cache.keys("*") == []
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
        assert [name in plain for name in names] == [False, False, True, True]
        assert [plain.get_or_set(name, "new", 60) for name in names] == ["new"] * 4
        assert plain.get_many(names) == {"before": "new", "foreign": "new"}
        assert not plain.add("before", "newer")
        assert cluster.lrange(plain.make_key("list"), 0, -1) == [b"job"]
    plain.clear()


def test_expire_at_a_past_time_deletes_the_key_immediately(cache: ClusterCache) -> None:
    for _ in range(20):
        cache.set("a", 1)
        assert (cache.expire_at("a", 1), cache.get("a")) == (True, None)
