"""A penetration guard skips the loader for nonexistent IDs, and never rules out an existing ID."""

import enum
from collections.abc import AsyncIterator, Callable, Iterator, Sequence
from pathlib import Path
from typing import Any, cast

import anyio
import attrs
import pytest
from client_servers.valkey import ValkeyCluster
from differential.server import start_subject
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, ClusterError, UsageError
from pycluster.client.errors import NoPermissionError, OutOfMemoryError
from pycluster.client.key_names import describe_key
from pycluster.client.patterns import (
    AsyncCache,
    AsyncPenetrationGuard,
    Cache,
    PenetrationGuard,
    StaleCacheError,
)
from pycluster.client.patterns.cache.guard import guard_scripts
from pycluster.client.patterns.cache.guard.guard_filter import BATCH_IDS_MAX, CAPACITY_MAX, PENDING_IDS_MAX
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.slots import key_slot
from pycluster.supervisor.testing.local_cluster import LocalCluster

pytestmark = pytest.mark.extended

FILTER = "shop:guard:users"
RECORD = "{shop:guard:users}:record"
STAGING = "{shop:guard:users}:staging"
CAPACITY = 100_000
"""Far above the number of IDs, so that a filter's random markers cause no false positives."""


class Shop:
    """A process with a guarded function, whose results are not cached so that every call is a miss."""

    def __init__(self, client: Cluster[bytes]) -> None:
        self.client, self.cache = client, Cache(client, prefix="shop:")
        self.guard = PenetrationGuard(self.cache, "users", capacity=CAPACITY, error_rate=0.0001)

    def loads(self, user_id: int) -> bool:
        check = self.guard.for_id(user_id)
        return bool(
            self.cache.get_or_load(f"user:{user_id}", lambda: True, 60, guard=check, keep=lambda _: False)
        )


@pytest.fixture
def shop(pycluster_cluster: LocalCluster) -> Iterator[Shop]:
    with Cluster(*pycluster_cluster.address) as client:
        client.flushall()
        yield Shop(client)


def ids_with_interruption(interrupt: Callable[[], object]) -> Callable[[], Iterator[int]]:
    """Return a query for two batches of IDs, which calls `interrupt` after the first has been stored."""

    def all_ids() -> Iterator[int]:
        yield from range(BATCH_IDS_MAX)
        interrupt()
        yield from range(BATCH_IDS_MAX, BATCH_IDS_MAX + 10)

    return all_ids


def test_ruled_out_id_calls_no_loader_and_stores_nothing(shop: Shop) -> None:
    calls = []

    @shop.cache.cached(ttl=60, ignore=["calls"], guard=shop.guard.for_id("{user_id}"))
    def name(user_id: int) -> str | None:
        calls.append(user_id)
        return f"user {user_id}"

    assert shop.guard.rebuild(lambda: [1, "2"])
    assert [name(user_id) for user_id in range(3, 50)] == [None] * 47
    assert (calls, shop.cache.counts.ruled_out) == ([], 47)
    assert set(shop.client.keys()) == {FILTER.encode(), RECORD.encode()}
    assert all(24 * 3_500 < shop.client.ttl(key) <= 24 * 3_600 for key in (FILTER, RECORD))
    shop.guard.add(3)
    assert [name(1), name(user_id=2), name(3), name(3)] == ["user 1", "user 2", "user 3", "user 3"]
    assert calls == [1, 2, 3]


def test_argument_of_another_type_is_not_ruled_out(shop: Shop) -> None:
    @shop.cache.cached(ttl=60, guard=shop.guard.for_id("{user_id}"))
    def name(user_id: object) -> str | None:
        return "loaded"

    class Named(int, enum.Enum):
        ONE = 1

        def __format__(self, spec: str) -> str:
            return self.name

    assert shop.guard.rebuild(lambda: [1])
    assert [name(one) for one in (b"1", 1.0, None, True, Named.ONE)] == ["loaded"] * 5
    assert name(8) is None


def test_ruled_out_id_raises_the_chosen_error(shop: Shop) -> None:
    @shop.cache.cached(ttl=60, absent_errors=KeyError, guard=shop.guard.for_id("{user_id}", error=KeyError))
    def name(user_id: int) -> str:
        raise AssertionError("the loader ran")

    shop.guard.rebuild(list)
    with pytest.raises(KeyError, match="7"):
        name(7)


def test_batch_loader_gets_only_ids_that_may_exist(shop: Shop) -> None:
    batches = []

    def load(ids: Sequence[int]) -> dict[int, int]:
        batches.append(list(ids))
        return {one: one for one in ids}

    shop.guard.rebuild(lambda: [1, BATCH_IDS_MAX + 1])
    for _ in range(2):
        found = shop.cache.get_or_load_many(range(BATCH_IDS_MAX + 5), load, 60, guard=shop.guard)
        assert list(found) == [1, BATCH_IDS_MAX + 1]
    assert batches == [[1, BATCH_IDS_MAX + 1]]


def test_cached_value_of_a_ruled_out_id_is_served_but_not_refreshed(shop: Shop) -> None:
    calls: list[object] = []
    shop.guard.rebuild(list)
    shop.cache.set("7", "cached", ttl=60)
    due: Any = {"ttl": 600, "refresh_ahead": 300}
    assert shop.cache.get_or_load("7", lambda: calls.append(7), guard=shop.guard.for_id(7), **due) == "cached"
    load: Any = calls.append
    assert shop.cache.get_or_load_many([7], load, guard=shop.guard, **due) == {7: "cached"}
    assert calls == []


def test_evicted_filter_fails_open_even_after_it_is_recreated(shop: Shop) -> None:
    shop.guard.rebuild(lambda: [1])
    shop.client.delete(FILTER)
    assert shop.loads(1)
    shop.guard.add(2)
    assert not shop.client.exists(FILTER)
    shop.client.bf().madd(FILTER, *range(2, 500))
    assert (shop.loads(1), shop.loads(-1), shop.guard.is_ready()) == (True, True, False)
    assert shop.guard.rebuild(lambda: [1])
    assert (shop.loads(1), shop.loads(-1), shop.guard.is_ready()) == (True, False, True)


def test_restored_older_filter_fails_open(shop: Shop) -> None:
    shop.guard.rebuild(list)
    older = shop.client.dump(FILTER)
    assert older is not None
    shop.guard.add(1)
    shop.client.restore(FILTER, 0, older, replace=True)
    assert (shop.loads(1), shop.guard.is_ready()) == (True, False)


@pytest.mark.parametrize("key", [FILTER, STAGING])
@pytest.mark.parametrize("command", ["COPY", "RENAME"])
def test_filter_that_is_set_aside_and_put_back_fails_open(shop: Shop, key: str, command: str) -> None:
    def lose_an_addition() -> None:
        shop.client.execute(command, key, STAGING + ":aside")
        shop.guard.add(-1)
        shop.client.rename(STAGING + ":aside", key)

    if key == FILTER:
        assert shop.guard.rebuild(list)
        lose_an_addition()
    else:
        assert not shop.guard.rebuild(ids_with_interruption(lose_an_addition))
    shop.guard.add(*range(50))  # later additions must not hide the loss
    assert (shop.loads(-1), shop.guard.is_ready()) == (True, False)
    assert shop.guard.rebuild(list)


def test_filter_of_an_earlier_rebuild_fails_open(shop: Shop) -> None:
    shop.guard.rebuild(lambda: range(50))
    shop.client.execute("COPY", FILTER, STAGING + ":aside")
    shop.guard.rebuild(lambda: [-1])
    shop.client.rename(STAGING + ":aside", FILTER)
    assert shop.loads(-1)


def test_restored_filter_and_record_fail_open_on_a_server_without_filters_loaded(
    shop: Shop, monkeypatch: pytest.MonkeyPatch
) -> None:
    for name, script in list(vars(guard_scripts).items()):
        if isinstance(script, Script):
            source = script.source.replace("filters_loaded", "missing_field")
            monkeypatch.setattr(guard_scripts, name, attrs.evolve(script, source=source))
    assert shop.guard.rebuild(list)
    assert not shop.loads(1)
    older = {key: shop.client.dump(key) or b"" for key in (FILTER, RECORD)}
    shop.guard.add(1)
    for key, payload in older.items():
        shop.client.restore(key, 0, payload, replace=True)
    assert shop.loads(1)


def test_database_that_is_swapped_back_fails_open(tmp_path: Path) -> None:
    with start_subject(tmp_path) as node, Cluster("127.0.0.1", node.port) as client:
        shop = Shop(client)
        assert shop.guard.rebuild(list)
        client.execute("SWAPDB", 0, 1)
        shop.guard.add(1)
        client.execute("SWAPDB", 0, 1)
        assert shop.loads(1)


def test_evicted_record_fails_open(shop: Shop) -> None:
    shop.guard.rebuild(list)
    assert shop.client.delete(RECORD) == 1
    shop.guard.add(1)
    assert (shop.loads(2), shop.client.exists(RECORD)) == (True, 0)


def test_primary_that_refuses_writes_rules_out_nothing(shop: Shop) -> None:
    """The same check rejects writes at a partitioned primary whose lease has expired."""
    shop.guard.rebuild(list)
    shop.client.config_set("min-replicas-to-write", 9)
    try:
        assert shop.loads(1)
    finally:
        shop.client.config_set("min-replicas-to-write", 0)
    assert not shop.loads(1)


def test_older_chunk_loaded_over_the_filter_fails_open(shop: Shop) -> None:
    shop.guard.rebuild(list)
    after_header, _header = shop.client.execute("BF.SCANDUMP", FILTER, 0)
    iterator, chunk = shop.client.execute("BF.SCANDUMP", FILTER, after_header)
    shop.guard.add(1)
    shop.client.execute("BF.LOADCHUNK", FILTER, iterator, chunk)
    assert (shop.loads(1), shop.guard.is_ready()) == (True, False)


def test_rebuild_whose_staging_filter_is_replaced_by_an_older_copy_is_not_published(shop: Shop) -> None:
    def lose_an_addition() -> None:
        older = shop.client.dump(STAGING)
        assert older is not None
        shop.guard.add(-1)
        shop.client.restore(STAGING, 0, older, replace=True)

    assert not shop.guard.rebuild(ids_with_interruption(lose_an_addition))
    assert shop.loads(-1)
    assert shop.guard.rebuild(list)


def test_half_populated_filter_rules_out_nothing(shop: Shop) -> None:
    during = []
    assert shop.guard.rebuild(ids_with_interruption(lambda: during.append(shop.loads(BATCH_IDS_MAX + 1))))
    assert (during, shop.loads(BATCH_IDS_MAX + 1), shop.loads(-1)) == ([True], True, False)


def test_rebuild_keeps_the_old_filter_in_use_and_includes_concurrent_additions(shop: Shop) -> None:
    other = Shop(shop.client)
    shop.guard.rebuild(lambda: [-2])

    def meanwhile() -> None:
        other.guard.add(-3)
        assert [other.loads(one) for one in (-1, -2, -3)] == [False, True, True]
        assert not other.guard.rebuild(list), "only one rebuild runs at a time"

    assert shop.guard.rebuild(ids_with_interruption(meanwhile))
    assert [other.loads(one) for one in (-1, -2, -3)] == [False, False, True]


@pytest.mark.parametrize("is_recreated", [False, True])
def test_rebuild_whose_staging_filter_is_evicted_is_not_published(shop: Shop, is_recreated: bool) -> None:
    def evict() -> None:
        assert shop.client.delete(STAGING) == 1
        if is_recreated:
            steps = shop.guard.filter.begin_rebuild("another rebuild")
            assert shop.cache.run(steps)

    assert not shop.guard.rebuild(ids_with_interruption(evict))
    assert shop.loads(1)


def test_failed_query_publishes_nothing_and_does_not_block_the_next_rebuild(shop: Shop) -> None:
    with pytest.raises(ZeroDivisionError):
        shop.guard.rebuild(ids_with_interruption(lambda: 1 / 0))
    assert shop.loads(BATCH_IDS_MAX + 1)
    assert shop.guard.rebuild(list)


def test_server_without_bloom_filters_fails_open(valkey_cluster: ValkeyCluster, caplog: Any) -> None:
    with Cluster(*valkey_cluster.address) as client:
        shop = Shop(client)
        with pytest.raises(ClusterError):
            shop.guard.rebuild(list)
        shop.guard.add(1)
        assert (shop.loads(1), shop.loads(2)) == (True, True)
    assert caplog.text.count("failing open") == 1


def test_template_outside_a_cached_function_fails_open_and_is_reported_once(shop: Shop, caplog: Any) -> None:
    def load(user_id: str) -> str | None:
        return shop.cache.get_or_load(user_id, lambda: "Ada", 60, guard=shop.guard.for_id(user_id))

    assert shop.guard.rebuild(lambda: [7])
    assert [load(one) for one in ("{550e8400-e29b}", "{user_id}", "user:{user.id}")] == [None, "Ada", "Ada"]
    (message,) = caplog.messages
    assert f"literal ID {describe_key('{user_id}')}" in message


def test_filter_grows_beyond_its_capacity(shop: Shop) -> None:
    shop.guard = PenetrationGuard(shop.cache, "users", capacity=100, error_rate=0.0001)
    assert shop.guard.rebuild(lambda: range(BATCH_IDS_MAX + 10))
    shop.guard.add(*range(5_000, 7_000))
    assert shop.guard.is_ready()
    assert all(map(shop.loads, (0, BATCH_IDS_MAX + 9, 5_000, 6_999)))


def test_filter_that_cannot_grow_is_deleted(shop: Shop) -> None:
    shop.guard = PenetrationGuard(shop.cache, "users", capacity=100, error_rate=0.0001)
    shop.guard.rebuild(list)
    memory, policy = (shop.client.config_get(name)[name] for name in ("maxmemory", "maxmemory-policy"))
    shop.client.config_set("maxmemory-policy", "noeviction", "maxmemory", 1)
    try:
        shop.guard.add(*range(500))
    finally:
        shop.client.config_set("maxmemory", memory, "maxmemory-policy", policy)
    assert (shop.loads(499), shop.client.exists(FILTER)) == (True, 0)


@pytest.mark.parametrize("count", [1, PENDING_IDS_MAX + 1])
def test_failed_addition_is_made_up_by_the_next_call(shop: Shop, count: int) -> None:
    node = shop.client.primary_of(FILTER)
    shop.guard.rebuild(list)
    shop.client.execute("ACL", "SETUSER", "default", "-@scripting", node=node)
    try:
        with pytest.raises(StaleCacheError):
            shop.guard.add(*range(count))
        assert shop.loads(0)
    finally:
        shop.client.execute("ACL", "SETUSER", "default", "+@all", node=node)
    assert shop.loads(0)
    assert Shop(shop.client).loads(0)
    assert shop.guard.is_ready() == (count <= PENDING_IDS_MAX)


def test_addition_that_overflows_while_the_filter_is_being_deleted_deletes_it_again(shop: Shop) -> None:
    too_many = [str(one) for one in range(PENDING_IDS_MAX + 1)]
    shop.guard.filter.defer(too_many)
    delayed = shop.guard.filter.is_ready()
    next(delayed)  # the deletion, whose reply arrives after the next two events
    assert Shop(shop.client).guard.rebuild(list)
    shop.guard.filter.defer(too_many)
    delayed.send(0)
    assert shop.loads(1)


def test_addition_while_the_cache_is_disabled_is_made_up(shop: Shop) -> None:
    shop.guard.rebuild(list)
    shop.cache.enabled = False
    shop.guard.add(1)
    shop.cache.enabled = True
    assert (shop.loads(1), shop.loads(2)) == (True, False)


def test_id_with_a_lone_surrogate_does_not_block_later_additions(shop: Shop) -> None:
    shop.guard.rebuild(list)
    shop.guard.add("\ud800")
    shop.guard.add(1)
    assert (shop.loads(1), shop.loads(2)) == (True, False)


def test_missing_info_permission_is_named_and_leaves_no_staging_filter(shop: Shop) -> None:
    def set_rule(rule: str) -> None:
        shop.client.execute("ACL", "SETUSER", "default", rule, node=shop.client.primary_of(FILTER))

    try:
        for call in (
            lambda: shop.guard.rebuild(ids_with_interruption(lambda: set_rule("-info"))),
            lambda: shop.guard.rebuild(list),
            shop.guard.is_ready,
        ):
            with pytest.raises(NoPermissionError, match=r"grant \+info"):
                call()
            assert not shop.client.exists(STAGING)
        assert shop.loads(1)
    finally:
        set_rule("+@all")


def test_filter_larger_than_maxmemory_is_reported_with_its_capacity(shop: Shop) -> None:
    memory = shop.client.config_get("maxmemory")["maxmemory"]
    shop.client.config_set("maxmemory", "100mb")
    try:
        with pytest.raises(OutOfMemoryError, match=f"penetration guard, for {CAPACITY_MAX} items"):
            PenetrationGuard(shop.cache, "users", capacity=CAPACITY_MAX).rebuild(list)
    finally:
        shop.client.config_set("maxmemory", memory)


def test_slot_that_returns_to_the_sealing_primary_fails_open() -> None:
    with LocalCluster(nodes=2, replicas=0) as cluster, Cluster(*cluster.address) as client:
        shop, command_line = Shop(client), CommandLine(cluster.directory)
        assert shop.guard.rebuild(lambda: [1])
        home = client.primary_of(FILTER)
        (away,) = (one for one in client.primaries if one != home)
        for target in (away, home):
            command_line.succeed("move-slots", str(key_slot(FILTER.encode())), "--to", str(target.port))
            assert client.bf().exists(FILTER, 1)
            assert (shop.loads(2), shop.guard.is_ready()) == (True, False)
        assert shop.guard.rebuild(lambda: [1])
        assert not shop.loads(2)


def test_failover_and_outage_fail_open(restore_outage_budget: Callable[[], None]) -> None:
    with LocalCluster(nodes=2, replicas=1) as cluster, Cluster(*cluster.address) as client:
        shop = Shop(client)
        assert shop.guard.rebuild(lambda: [1])
        primary = client.primary_of(FILTER)
        assert client.execute("WAIT", 1, 10_000, node=primary) == 1
        assert not shop.loads(2)
        cluster.kill(primary[1])
        cluster.wait_serving()
        # The new primary has the sealed filter, but cannot know that it received every addition.
        assert client.bf().exists(FILTER, 1)
        assert (shop.loads(2), shop.guard.is_ready()) == (True, False)
        assert shop.guard.rebuild(lambda: [1])
        wait_until(lambda: not shop.loads(2), "the circuit breaker to close")
        restore_outage_budget()
        cluster.stop()
        assert shop.loads(2)


@pytest.mark.parametrize("backend", ["trio", "asyncio"])
def test_async_guard(backend: str, pycluster_cluster: LocalCluster) -> None:
    async def all_ids() -> AsyncIterator[int]:
        yield 1

    async def id_list() -> list[int]:
        return [1]

    async def main() -> None:
        async with AsyncCluster(*pycluster_cluster.address) as client:
            cache = AsyncCache(client, prefix=f"{backend}:")
            guard = AsyncPenetrationGuard(cache, "users", capacity=CAPACITY, error_rate=0.0001)

            @cache.cached(ttl=60, key="user:{user_id}", guard=guard.for_id("{user_id}"))
            async def echo(user_id: int) -> int | None:
                return user_id

            assert (await guard.is_ready(), await echo(0)) == (False, 0)
            with pytest.raises(UsageError, match="got coroutine; define it with `async def` and `yield`"):
                await guard.rebuild(cast(Any, id_list))
            assert await guard.rebuild(all_ids)
            await guard.add(2)
            assert [await echo(one) for one in (1, 2, 3)] == [1, 2, None]

    anyio.run(main, backend=backend)


def test_misuse_that_could_rule_out_existing_ids_is_rejected(shop: Shop) -> None:
    guard: Any = shop.guard

    def decorate(**settings: Any) -> None:
        shop.cache.cached(ttl=1, key="{user_id}", **settings)(lambda user_id: None)

    misuses: dict[str, Callable[[], object]] = {
        "must name the ID": lambda: decorate(guard=guard),
        "parameter in braces": lambda: decorate(guard=guard.for_id("user_id")),
        "no such parameter": lambda: decorate(guard=guard.for_id("{other}")),
        "error=KeyError": lambda: decorate(guard=guard.for_id("{user_id}"), absent_errors=KeyError),
        "got tuple": lambda: guard.rebuild(lambda: [(1,)]),
        "takes a function": lambda: guard.rebuild([1]),
        "error_rate": lambda: PenetrationGuard(shop.cache, "x", capacity=1, error_rate=float("nan")),
        "got Cluster": lambda: PenetrationGuard(cast(Any, shop.client), "x", capacity=1),
        "exception class": lambda: guard.for_id(1, error=KeyError()),
        "Iterable of IDs, got str": lambda: guard.rebuild(lambda: "12"),
        "Iterable of IDs, got NoneType": lambda: guard.rebuild(lambda: None),
        "got bool": lambda: guard.add(True),
        "from 1 to 1,073,741,824": lambda: PenetrationGuard(shop.cache, "x", capacity=CAPACITY_MAX + 1),
        "capacity": lambda: PenetrationGuard(shop.cache, "x", capacity=0),
    }
    for message, misuse in misuses.items():
        with pytest.raises(UsageError, match=message):
            misuse()


def test_addition_succeeds_while_the_slot_is_open_for_a_key_by_key_migration(shop: Shop) -> None:
    client, slot = shop.client, key_slot(FILTER.encode())
    source = client.primary_of(FILTER)
    target = next(each for each in client.primaries if each != source)
    source_id, target_id = (client.execute("CLUSTER", "MYID", node=each) for each in (source, target))
    assert shop.guard.rebuild(lambda: [7])
    try:
        client.execute("CLUSTER", "SETSLOT", slot, "IMPORTING", source_id, node=target)
        client.execute("CLUSTER", "SETSLOT", slot, "MIGRATING", target_id, node=source)
        shop.guard.add(8)
        assert [Shop(client).loads(each) for each in (7, 8, 9)] == [True, True, False]
    finally:
        for each in (source, target):
            client.execute("CLUSTER", "SETSLOT", slot, "STABLE", node=each)


def test_addition_survives_a_rebuild_that_completes_between_its_commands(shop: Shop) -> None:
    bloom, run = shop.guard.filter, shop.cache.run
    assert run(bloom.begin_rebuild("token"))

    def add_around_publication() -> Any:
        steps = bloom.add(["8"])
        second = steps.send((yield next(steps)))
        assert (yield from bloom.publish("token"))
        yield second

    run(add_around_publication())
    assert [shop.loads(8), shop.loads(9)] == [True, False]
