"""The Django cache backend's `clear`, `keys` and `delete_pattern`, with various key functions."""

import asyncio
import hashlib
import random
from collections.abc import Callable, Iterator
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from client_servers.django_backend import BACKEND
from client_servers.django_backend import cache as cache
from django.test.utils import override_settings

from pycluster.client import Cluster
from pycluster.client.errors import TryAgainError, UsageError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import Cache
from pycluster.client.patterns.django import ClusterCache, deletion
from pycluster.client.patterns.steps.steps import Sleep
from pycluster.supervisor.testing.local_cluster import LocalCluster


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
        with pytest.raises(UsageError, match=describe_key("orders")):
            cache.clear()
        assert client.keys() == [b"orders"]


@pytest.mark.parametrize(("default", "version"), [(1, "2"), (1, -3), ("stable", "beta")])
def test_recognised_version_is_cleared(with_plain_port, default, version):
    cache = ClusterCache(with_plain_port.url, {"KEY_PREFIX": "versions", "VERSION": default})
    cache.set("page", 1, version=version)
    cache.set_many({"other": 2}, version=version)
    cache.clear()
    assert cache.get_many(["page", "other"], version=version) == {}


@pytest.mark.parametrize(("method", "args"), [("set", ("page", 1)), ("set_many", ({"page": 1},))])
def test_version_that_clear_would_keep_is_refused(cache, method, args):
    with pytest.raises(UsageError, match="version 'beta'"):
        getattr(cache, method)(*args, version="beta")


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
