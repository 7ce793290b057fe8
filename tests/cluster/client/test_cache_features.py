"""Cache features: typed results, batch loads, the `keep` callback, hit counters and a disabled cache."""

import threading
import time
from collections.abc import Callable, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

import anyio
import pytest
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache, NearCache, SerializationError
from pycluster.client.patterns.cache.policy import LOAD_TIMEOUT_DEFAULT_S
from pycluster.client.patterns.values.envelope import FLAG_UNWRITTEN


@dataclass
class User:
    """A typed result for the cached functions in these tests."""

    number: int
    friends: list[User]


def test_cache_hit_returns_an_instance_of_the_annotated_type(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=0) as near:
        cache, calls = Cache(cluster, near=near, prefix="typed:"), []

        @cache.cached(ttl=60, ignore=["calls"])
        def user(number: int) -> User | None:
            calls.append(number)
            return User(number, [User(2, [])]) if number else None

        for _ in range(3):
            assert (user(1), user(0)) == (User(1, [User(2, [])]), None)
        assert calls == [1, 0]
        for _ in range(3):
            assert cache.get_or_load("loaded", lambda: 1, 60) == 1
        # Near-cache hits are counted too.
        assert (cache.counts.hits, cache.counts.misses) == (6, 3)
        mistyped = User(1, friends=(User(2, []),))  # type: ignore[arg-type]
        load_mistyped = cache.cached(ttl=60, key="odd")(returning(mistyped))
        assert load_mistyped() is mistyped
        assert load_mistyped() == mistyped  # the hit keeps the tuple, although the annotation names a list


def test_get_or_load_uses_the_return_annotation_of_the_loader(address: tuple[str, int]) -> None:
    def load() -> User | None:
        return User(1, [])

    def load_many(numbers: Sequence[int]) -> dict[int, User]:
        return {number: User(number, []) for number in numbers}

    with Cluster(*address) as cluster:
        cache = Cache(cluster, prefix="loaded:")
        for _ in range(2):
            assert cache.get_or_load("one", load, 60) == User(1, [])
            assert cache.get_or_load_many([2, 3], load_many, 60) == {2: User(2, []), 3: User(3, [])}
        assert cache.counts.hits == 3
        with pytest.raises(SerializationError, match="User"):
            cache.get_or_load("none", lambda: User(1, []), 60)


def test_result_keeps_its_type_when_the_serializer_changes(address: tuple[str, int]) -> None:
    def load() -> dict[int, tuple[int, int]]:
        return {1: (2, 3)}

    with Cluster(*address) as cluster:
        for serializer in ("json", "msgpack", "json", "pickle"):
            cache = Cache(cluster, prefix="switched:", serializer=serializer)
            assert [cache.get_or_load("pairs", load, 60) for _ in range(2)] == [load()] * 2
            if serializer == "msgpack":
                cache.delete("pairs")


def test_unwritten_value_is_not_replaced_by_a_load(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster, prefix="unwritten:")
        cache.set("row", "new", 60, tags=["rows"])
        cluster.setrange("unwritten:row", 2, bytes([FLAG_UNWRITTEN]))
        cache.invalidate("rows")
        assert cache.get_or_load("row", lambda: "old", 600, tags=["rows"], refresh_ahead=300) == "new"
        assert cache.get("row") == "new"


def returning(user: User) -> Callable[[], User]:
    def function() -> User:
        return user

    return function


def test_get_or_load_many_loads_all_misses_in_one_call(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache, requested = Cache(cluster, prefix="many:"), []

        def load(numbers: Sequence[int]) -> dict[int, str]:
            requested.append(list(numbers))
            return {number: f"user {number}" for number in numbers if number < 100}

        def users(*numbers: int) -> dict[int, str]:
            return cache.get_or_load_many(numbers, load, 60, key="user:{}", tags=["users"])

        assert users(3, 1, 100) == {3: "user 3", 1: "user 1"}
        assert users(1, 2, 3) == {1: "user 1", 2: "user 2", 3: "user 3"}
        assert users() == {}
        assert requested == [[3, 1, 100], [2]]
        assert cache.get("user:2") == "user 2"
        assert cluster.exists("many:user:100") == 0  # no load lock is left
        cache.invalidate("users")
        assert users(1, 2) == {1: "user 1", 2: "user 2"}
        assert requested[2:] == [[1, 2]]
        with pytest.raises(ZeroDivisionError):
            cache.get_or_load_many([7], lambda _: {7: 1 // 0}, 60)
        assert cache.get_or_load("7", lambda: 7, 60) == 7


def test_concurrent_batch_misses_load_each_key_once(address: tuple[str, int]) -> None:
    """The threads use two clients, to simulate two processes."""
    with Cluster(*address) as cluster, Cluster(*address) as other, ThreadPoolExecutor(12) as pool:
        caches = [Cache(one, prefix="storm:") for one in (cluster, other)]
        requested: list[int] = []
        barrier = threading.Barrier(12)

        def load(numbers: Sequence[int]) -> dict[int, int]:
            requested.extend(numbers)
            time.sleep(0.2)
            return {number: -number for number in numbers if number != 9}

        def call(caller: int) -> dict[int, int]:
            barrier.wait(10)
            wanted = [caller % 3, caller % 3 + 1, 9]  # the batches overlap
            return caches[caller % 2].get_or_load_many(wanted, load, 60, absent_ttl=30)

        found = list(pool.map(call, range(12)))
        assert found == [{n: -n for n in (caller % 3, caller % 3 + 1)} for caller in range(12)]
        assert sorted(requested) == [0, 1, 2, 3, 9]
        assert cluster.pttl("storm:9") <= 30_000
        assert caches[0].get("9", "none") == "none"
        assert caches[0].get_or_load("9", lambda: 9, 60) == 9  # another loader may find a value
        assert caches[0].get_or_load_many([9], load, 60) == {9: 9}


def test_batch_load_error_reaches_only_callers_that_requested_the_whole_batch(
    address: tuple[str, int],
) -> None:
    with Cluster(*address) as cluster, ThreadPoolExecutor(3) as pool:
        cache, loading, requested = Cache(cluster, prefix="partly:"), threading.Event(), []

        def load(numbers: Sequence[int]) -> dict[int, int]:
            requested.append(list(numbers))
            loading.set()
            time.sleep(0.2)
            return {number: 1 // number for number in numbers}

        first = pool.submit(cache.get_or_load_many, [0, 1], load, 60)
        assert loading.wait(10)
        same = pool.submit(cache.get_or_load_many, [1, 0], load, 60)
        good = pool.submit(cache.get_or_load_many, [1], load, 60)
        for one in (first, same):
            with pytest.raises(ZeroDivisionError):
                one.result()
        assert good.result() == {1: 1}
        assert [1] in requested


def test_get_or_load_many_serves_old_values_if_the_refresh_fails(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache, answers = Cache(cluster, prefix="stale:"), iter([1, ZeroDivisionError(), 2])

        def load(numbers: Sequence[int]) -> dict[int, int]:
            answer: Any = next(answers)
            if isinstance(answer, Exception):
                raise answer
            return dict.fromkeys(numbers, answer)

        def values(ttl: float, ahead: float = 0) -> dict[int, int]:
            return cache.get_or_load_many(
                [1, 2], load, ttl, stale=60, early=0, refresh_ahead=ahead, load_timeout=0.3
            )

        assert values(30) == {1: 1, 2: 1}
        assert values(30) == {1: 1, 2: 1}
        assert values(60, ahead=50) == {1: 1, 2: 1}  # the loader fails; the old values keep their TTL
        assert 60_000 < cluster.pttl("stale:1") <= 90_000
        wait_until(lambda: values(60, ahead=50) == {1: 2, 2: 2}, "the refresh to be retried")
        assert 90_000 < cluster.pttl("stale:1") <= 120_000
        assert values(60, ahead=50) == {1: 2, 2: 2}


def test_batch_loader_can_recursively_request_keys_it_is_loading(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster, prefix="nested:")

        def load(numbers: Sequence[int]) -> dict[int, int]:
            parents = [number - 1 for number in numbers if number > 1]
            found = cache.get_or_load_many(parents, load, 60)
            return {number: 1 + found.get(number - 1, 0) for number in numbers}

        start_s = time.monotonic()
        assert cache.get_or_load_many([1, 2, 3], load, 60) == {1: 1, 2: 2, 3: 3}
        assert time.monotonic() - start_s < LOAD_TIMEOUT_DEFAULT_S
        assert cache.get("3") == 3


def test_key_deleted_during_a_batch_load_is_not_cached(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache = Cache(cluster, prefix="deleted:")

        def load(numbers: Sequence[int]) -> dict[int, int]:
            cache.delete("1")
            return {number: number for number in numbers}

        assert cache.get_or_load_many([1, 2], load, 60) == {1: 1, 2: 2}
        assert (cache.get("1"), cache.get("2")) == (None, 2)


def test_keep_callback_decides_whether_and_how_long_to_cache(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster:
        cache, calls = Cache(cluster, prefix="keep:"), []

        @cache.cached(
            ttl=60,
            ignore=["calls"],
            keep=lambda answer: answer["state"] == "done" or (answer["state"] == "soon" and 5),
        )
        def job(state: str) -> dict[str, str]:
            calls.append(state)
            return {"state": state}

        for _ in range(2):
            assert [job(state) for state in ("done", "soon", "running")]
        assert calls == ["done", "soon", "running", "running"]
        assert [cluster.pttl(job.key(state)) // 6_000 for state in ("done", "soon", "running")] == [9, 0, -1]
        assert (cache.counts.hits, cache.counts.misses, cache.counts.without) == (2, 4, 0)


def test_disabled_cache_needs_no_server() -> None:
    cluster = Cluster("127.0.0.1", 1)
    cache, calls = Cache(cluster, enabled=False), []

    @cache.cached(ttl=60, ignore=["calls"])
    def price(number: int) -> int:
        calls.append(number)
        return number

    assert [price(1), price(1)] == [1, 1]
    price.invalidate(1)
    cache.set("a", 1, 60)
    cache.invalidate("tag")
    assert (cache.get("a", 5), cache.delete("a")) == (5, 0)
    assert cache.get_or_load_many([1], lambda numbers: {1: len(numbers)}, 60) == {1: 1}
    assert calls == [1, 1]


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_cache_supports_batch_loads_and_disabling(address: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*address) as cluster:
            cache, requested = AsyncCache(cluster, prefix=f"many:{backend}:"), []

            async def load(numbers: Sequence[int]) -> dict[int, int]:
                requested.append(list(numbers))
                return {number: -number for number in numbers}

            assert await cache.get_or_load_many([1, 2], load, 60) == {1: -1, 2: -2}
            assert await cache.get_or_load_many([2, 3], load, 60) == {2: -2, 3: -3}
            assert requested == [[1, 2], [3]]
            cache.enabled = False
            assert await cache.get_or_load_many([2], load, 60) == {2: -2}
            assert requested[2:] == [[2]]

    anyio.run(main, backend=backend)
