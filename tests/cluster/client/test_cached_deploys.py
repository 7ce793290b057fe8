"""A cached result is valid only for the classes and the version of the function that computed it."""

import dataclasses
import datetime
import logging
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
from django.conf import settings

from pycluster.client import Cluster
from pycluster.client.errors import UsageError
from pycluster.client.patterns import PICKLE, Cache, SerializationError, WriteBehind
from pycluster.client.patterns.cache.tags import tags_in
from pycluster.client.patterns.django import ClusterCache
from pycluster.client.patterns.values.envelope import FOREVER_MS, HEADER_BYTES, pack_envelope

SERIALIZERS = ["json", "msgpack", "pickle"]
STORED_BY_0_9_0 = {
    "typed json": "fc01106a0000028bc9ae32bc0000010b00007b226e616d65223a22616461227d",
    "typed msgpack": "fc01106d0000028bc9ae32c20000008f000081a46e616d65a3616461",
    "date pickle": (
        "fc0100700000028bc9ae32d200000018000080059520000000000000008c086461746574696d65948c04646174659493944304"
        "07ea010294859452942e"
    ),
    "plain json": "fc01006a0000028bc9ae32ca0000005200007b226e616d65223a22616461227d",
    "tuple msgpack": "fc01006d0000028bc9ae32ca0000002a0000c70301920102",
    "tuple pickle": "fc0100700000028bc9ae32ce00000019000080059507000000000000004b014b0286942e",
    "absent json": "fc01046a0000028bc9ae32cf0000008700005b224b65794572726f72222c5b22616461225d5d",
    "set json": "fc01006a0000028bc9ae32cf0000000000007b226e616d65223a22616461227d",
}
"""The bytes that the client of 0.9.0 stored. They are fresh until 2058."""


@dataclasses.dataclass
class User:
    name: str


@pytest.fixture
def cluster(pycluster_address: tuple[str, int]) -> Iterator[Cluster[Any]]:
    with Cluster(*pycluster_address) as client:
        yield client


@pytest.fixture
def key(request: pytest.FixtureRequest) -> str:
    return str(request.node.name)


def loader_of(value: Any, hint: Any = Any) -> Callable[..., Any]:
    def load(*_: Any) -> Any:
        if isinstance(value, Exception):
            raise value
        return value

    load.__annotations__["return"] = hint
    return load


def cache_with_sample(cluster: Cluster[Any], key: str, sample: str) -> Cache:
    cluster.set(key, bytes.fromhex(STORED_BY_0_9_0[sample]))
    return Cache(cluster, serializer=sample.split()[1])


@pytest.mark.parametrize(
    ("sample", "plain", "hint"),
    [
        ("typed json", {"name": "ada"}, User),
        ("typed msgpack", {"name": "ada"}, User),
        ("plain json", {"name": "ada"}, User),
        ("date pickle", datetime.date(2026, 1, 2), datetime.date | User),
    ],
)
def test_result_of_0_9_0_is_reloaded_silently_by_a_typed_function(
    cluster: Cluster[Any], key: str, sample: str, plain: Any, hint: Any, caplog: pytest.LogCaptureFixture
) -> None:
    cache = cache_with_sample(cluster, key, sample)
    assert cache.get(key) == plain
    with caplog.at_level(logging.WARNING):
        assert cache.get_or_load(key, loader_of(User("grace"), hint), 60) == User("grace")
    assert not caplog.records


@pytest.mark.parametrize(
    ("sample", "value", "hint"),
    [
        ("plain json", {"name": "ada"}, dict[str, str]),
        ("tuple msgpack", (1, 2), tuple[int, int]),
        ("tuple pickle", (1, 2), Any),
        ("set json", {"name": "ada"}, User),
    ],
)
def test_other_values_of_0_9_0_are_hits(
    cluster: Cluster[Any], key: str, sample: str, value: Any, hint: Any
) -> None:
    assert cache_with_sample(cluster, key, sample).get_or_load(key, loader_of(None, hint), 60) == value


@pytest.mark.parametrize("hint", [Any, dict[str, Any]], ids=str)
def test_pickled_object_of_0_9_0_is_reloaded_silently_without_an_annotated_class(
    cluster: Cluster[Any], key: str, hint: Any, caplog: pytest.LogCaptureFixture
) -> None:
    payload, cache = PICKLE.dumps({"user": User("ada")}), Cache(cluster, serializer="pickle")
    cluster.set(key, pack_envelope(payload, code=PICKLE.code[0], fresh_until_ms=FOREVER_MS, cost_us=1))
    with caplog.at_level(logging.WARNING):
        for name in ("grace", "not loaded"):
            assert cache.get_or_load(key, loader_of({"user": User(name)}, hint), 60) == {
                "user": User("grace")
            }
    assert not caplog.records


def test_cached_exception_of_0_9_0_is_a_hit(cluster: Cluster[Any], key: str) -> None:
    cache = cache_with_sample(cluster, key, "absent json")
    with pytest.raises(KeyError, match="ada"):
        cache.get_or_load(key, loader_of(User("grace"), User), 60, absent_errors=KeyError)


def test_plain_result_has_the_bytes_of_0_9_0(cluster: Cluster[Any], key: str) -> None:
    Cache(cluster).get_or_load(key, loader_of({"name": "ada"}, dict[str, str]), 60)
    stored, sample = cluster.execute("GET", key), bytes.fromhex(STORED_BY_0_9_0["plain json"])
    assert (stored[:4], stored[16:]) == (sample[:4], sample[16:])


@pytest.mark.parametrize("serializer", SERIALIZERS)
def test_fingerprint_is_a_missing_tag_for_earlier_clients(
    cluster: Cluster[Any], key: str, serializer: str
) -> None:
    Cache(cluster, serializer=serializer).get_or_load(key, loader_of(User("ada"), User), 60, tags=["users"])
    stored = cluster.execute("GET", key)
    tag_list = stored[HEADER_BYTES : HEADER_BYTES + int.from_bytes(stored[16:HEADER_BYTES])]
    assert [cluster.exists(one) for one in tags_in("", tag_list).keys] == [1, 0]


@pytest.mark.parametrize("serializer", SERIALIZERS)
def test_fingerprint_covers_classes_and_not_the_annotations_text(
    cluster: Cluster[Any], key: str, serializer: str
) -> None:
    cache = Cache(cluster, serializer=serializer)
    cache.get_or_load(key, loader_of(User("ada"), User), 60)
    assert cache.get_or_load(key, loader_of(None, User | None), 60) == User("ada")
    assert cache.get_or_load_many([key], loader_of({}, dict[str, User]), 60) == {key: User("ada")}
    changed = dataclasses.make_dataclass("User", [("name", bytes)], module=__name__)
    assert cache.get_or_load(key, loader_of(None, changed | None), 60) is None


def test_changed_subclass_is_a_silent_miss(
    cluster: Cluster[Any], key: str, caplog: pytest.LogCaptureFixture
) -> None:
    for field in ("level", "rank"):
        base = dataclasses.make_dataclass("Base", [])
        value = dataclasses.make_dataclass("Admin", [field], bases=(base,))(1)
        for loaded in (value, None):
            assert Cache(cluster).get_or_load(key, loader_of(loaded, base), 60) == value
    assert not caplog.records


@pytest.mark.parametrize("serializer", SERIALIZERS)
def test_another_version_is_a_miss_under_the_same_key(
    cluster: Cluster[Any], key: str, serializer: str
) -> None:
    cache = Cache(cluster, serializer=serializer)
    for version in (None, 1, "b", None):
        for loaded in (repr(version).encode(), b"unused"):
            assert cache.get_or_load(key, loader_of(loaded), 60, version=version) == repr(version).encode()
    with pytest.raises(UsageError, match="version must be"):
        cache.get_or_load(key, loader_of(1), 60, version=[1])  # type: ignore[arg-type]


def test_another_version_reloads_a_cached_absence(cluster: Cluster[Any], key: str) -> None:
    cache, other = Cache(cluster), f"{key}:omitted"
    for loaded in (KeyError(), 1):
        with pytest.raises(KeyError):
            cache.get_or_load(key, loader_of(loaded), 60, absent_errors=KeyError, version=1)
    assert cache.get_or_load(key, loader_of(2), 60, absent_errors=KeyError, version=2) == 2
    for values in ({}, {other: 1}):
        assert cache.get_or_load_many([other], loader_of(values), 60, absent_ttl=60, version=1) == {}
    assert cache.get_or_load_many([other], loader_of({other: 2}), 60, version=2) == {other: 2}


@pytest.mark.parametrize("is_batch", [False, True])
def test_waiter_does_not_get_the_exception_of_another_version(
    cluster: Cluster[Any], key: str, is_batch: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    cache, is_loading, has_joined = Cache(cluster), threading.Event(), threading.Event()
    join = cache._read_through.flights.join

    def join_and_signal(*args: Any) -> Any:
        flight, is_leader = join(*args)
        if not is_leader:
            has_joined.set()
        return flight, is_leader

    def fail(*_: Any) -> Any:
        is_loading.set()
        assert has_joined.wait(30)
        raise ZeroDivisionError

    def call(load: Callable[..., Any], version: int) -> Any:
        if is_batch:
            return cache.get_or_load_many([key], load, 60, version=version)
        return cache.get_or_load(key, load, 60, version=version)

    monkeypatch.setattr(cache._read_through.flights, "join", join_and_signal)
    with ThreadPoolExecutor() as pool:
        leader = pool.submit(call, fail, 1)
        assert is_loading.wait(30)
        assert call(loader_of({key: 2}), 2) == {key: 2}
        assert isinstance(leader.exception(), ZeroDivisionError)


def test_value_from_set_needs_no_fingerprint(cluster: Cluster[Any], key: str) -> None:
    cache = Cache(cluster)
    cache.set(key, {"name": "ada"}, 60)
    assert cache.get_or_load(key, loader_of(None, User), 60, version=2) == {"name": "ada"}


def test_pending_write_behind_value_is_never_a_miss(cluster: Cluster[Any], key: str) -> None:
    cache, written = Cache(cluster), list[Any]()
    rows = WriteBehind(cache, "deploys", written.extend, ttl=60)
    cache.get_or_load(key, loader_of(User("old"), User), 60, version=1)
    rows.set(key, {"name": "new"})
    assert not written
    assert cache.get_or_load(key, loader_of(User("old"), User), 60, version=2) == {"name": "new"}
    with rows:
        pass
    assert len(written) == 1


def test_django_methods_handle_a_typed_result(
    pycluster_address: tuple[str, int], key: str, caplog: pytest.LogCaptureFixture
) -> None:
    if not settings.configured:
        settings.configure()
    location = "redis://{}:{}".format(*pycluster_address)
    cache, next_cache = (ClusterCache(location, {"VERSION": version}) for version in (1, 2))
    first = cache.cached(60, key=key, tags=["users"], version="a")(loader_of(User("ada"), User))
    assert first() == first() == User("ada")
    assert (cache.get(key), cache.has_key(key), cache.add(key, 1)) == ({"name": "ada"}, True, False)
    cache.incr_version(key)
    moved = next_cache.cached(60, key=key, tags=["users"], version="a")(loader_of(User("grace"), User))
    assert moved() == User("ada")
    assert next_cache.cached(60, key=key, tags=["users"], version="b")(moved.__wrapped__)() == User("grace")
    assert next_cache.delete(key)
    assert not caplog.records


def test_get_and_invalidate_reach_a_typed_result(cluster: Cluster[Any], key: str) -> None:
    cache, users = Cache(cluster), [User(f"user {number}") for number in range(1_000)]
    cache.get_or_load(key, loader_of(users, list[User]), 60, tags=[key])
    assert cache.get(key) == [dataclasses.asdict(one) for one in users]
    cache.invalidate(key)
    assert cache.get(key) is None


def test_set_still_refuses_objects(cluster: Cluster[Any], key: str) -> None:
    with pytest.raises(SerializationError, match="value is User"):
        Cache(cluster).set(key, User("ada"), 60)
