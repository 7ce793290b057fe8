"""Near caches against real servers: invalidation, and bounded staleness if a server stops responding."""

import threading

import anyio
import pytest
from client_servers.valkey import StandaloneValkey, ValkeyCluster
from support.forks import FORKS, child_running
from support.processes import suspended
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster, key_slot
from pycluster.client.options import Settings
from pycluster.client.patterns import AsyncCache, AsyncNearCache, Cache, NearCache
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.near.tracking import TrackingConnection

BACKENDS = ("trio", "asyncio")


def test_entries_are_invalidated_by_writes_of_other_clients(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, Cluster(*address) as other:
        with NearCache(cluster, hot_reads=0, bound=600) as near:
            for number in range(50):  # on all nodes
                other.set(f"near:{number}", number)
                assert near.get(f"near:{number}") == b"%d" % number
            assert len(near) == 50
            for number in range(50):
                other.set(f"near:{number}", "new")
            wait_until(lambda: all(near.get(f"near:{n}") == b"new" for n in range(50)), "the new values")
        assert len(near) == 0
    assert not [thread for thread in threading.enumerate() if thread.name == "pycluster-near-cache"]


def test_cached_function_is_served_from_the_near_cache(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, Cluster(*address) as other_cluster:
        other = Cache(other_cluster)
        with NearCache(cluster, hot_reads=0, bound=600) as near:
            cache = Cache(cluster, near=near)
            calls = []

            @cache.cached(ttl=60, ignore=["calls"], tags=["user:{user}"])
            def profile(user: int) -> list[int]:
                calls.append(user)
                return [user]

            assert profile(1) == [1]
            assert near.lookup(profile.key(1)) == [1]
            profile(1).append(2)
            assert profile(1) == [1]
            other.invalidate("user:1")
            wait_until(lambda: near.lookup(profile.key(1)) is MISSING, "the invalidation")
            assert profile(1) == [1]
            assert calls == [1, 1]
            cache.invalidate("user:1")  # a local invalidation takes effect immediately
            assert near.lookup(profile.key(1)) is MISSING
            profile(1)
            profile.invalidate(1)
            assert near.lookup(profile.key(1)) is MISSING


@pytest.mark.parametrize("tags", [[], ["kinds"]])
def test_list_and_tuple_arguments_share_a_key_but_not_a_result(
    address: tuple[str, int], tags: list[str]
) -> None:
    calls = []

    def kind(items: object) -> str:
        calls.append(type(items).__name__)
        return calls[-1]

    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=0, bound=600) as near:
        cache = Cache(cluster, prefix=f"kinds{len(tags)}:", near=near)
        cached = cache.cached(ttl=600, ignore=["calls"], tags=tags, early=0)(kind)
        assert [cached(one) for one in ([1], [1], (1,), (1,))] == ["list", "list", "tuple", "tuple"]
        assert calls == ["list", "tuple"]
        assert cache.get(cached.key((1,)).removeprefix(cache.prefix)) == "tuple"
        cached.invalidate([1])
        assert (cached((1,)), cached([1])) == ("tuple", "list")
        assert calls == ["list", "tuple", "tuple", "list"]


def test_resp2_client_receives_invalidations(address: tuple[str, int]) -> None:
    with Cluster(*address, protocol=2) as cluster, NearCache(cluster, hot_reads=0, bound=600) as near:
        cluster.set("resp2", 1)
        assert [near.get("resp2"), near.lookup("resp2")] == [b"1", b"1"]
        cluster.set("resp2", 2)
        wait_until(lambda: near.get("resp2") == b"2", "the invalidation")


def test_async_resp2_client_receives_invalidations(address: tuple[str, int]) -> None:
    async def main() -> None:
        async with (
            AsyncCluster(*address, protocol=2) as cluster,
            AsyncNearCache(cluster, hot_reads=0, bound=600) as near,
        ):
            await cluster.set("resp2", 1)
            assert [await near.get("resp2"), near.lookup("resp2")] == [b"1", b"1"]
            await cluster.set("resp2", 2)
            await anyio.to_thread.run_sync(
                wait_until, lambda: near.lookup("resp2") is MISSING, "the invalidation"
            )

    anyio.run(main)


def test_entries_expire_if_the_server_refuses_tracking() -> None:
    with StandaloneValkey() as valkey, Cluster(*valkey.address) as cluster:
        cluster.execute("ACL", "SETUSER", "default", "-client|tracking")
        with NearCache(cluster, hot_reads=0, bound=1) as near:
            cluster.set("untold", 1)
            wait_until(lambda: near.get("untold") == near.lookup("untold") == b"1", "a near-cache entry")
            cluster.set("untold", 2)
            wait_until(lambda: near.get("untold") == b"2", "the near-cache entry to expire")


def test_entries_expire_if_a_responsive_server_sends_no_invalidation(
    address: tuple[str, int], monkeypatch: pytest.MonkeyPatch
) -> None:
    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=0, bound=0.5) as near:
        cluster.set("unreported", 1)
        wait_until(lambda: near.get("unreported") == near.lookup("unreported"), "a near-cache entry")
        monkeypatch.setattr(TrackingConnection, "_handle_push", lambda *_: None)
        cluster.set("unreported", 2)
        wait_until(lambda: near.get("unreported") == b"2", "the near-cache entry to expire")


def test_raw_and_decoded_copies_of_a_key_are_not_confused(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=0, bound=600) as near:
        cache = Cache(cluster, near=near)
        assert near.get("both") is None
        for _ in range(2):
            assert cache.get_or_load("both", lambda: [1], 60) == [1]
            assert near.get("both") == cluster.get("both")


def test_copies_are_limited_in_bytes(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=0, bound=600, bytes_max=35_000) as near:
        for number, size_bytes in enumerate([10_000] * 5 + [40_000]):
            cluster.set(f"sized:{number}", bytes(size_bytes))
            assert near.get(f"sized:{number}") == bytes(size_bytes)
        Cache(cluster, near=near).get_or_load("sized:compressed", lambda: "x" * 100_000, 60)
        assert [number for number in range(6) if near.lookup(f"sized:{number}") is not MISSING] == [2, 3, 4]
        assert len(near) == 3


@pytest.mark.parametrize("backend", BACKENDS)
def test_invalidations_arrive_while_the_event_loop_is_blocked(address: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*address) as cluster, AsyncNearCache(cluster, hot_reads=0, bound=600) as near:
            await cluster.set("blocked", 1)
            assert await near.get("blocked") == near.lookup("blocked")
            other.set("blocked", 2)
            wait_until(lambda: near.lookup("blocked") is MISSING, "the invalidation")

    with Cluster(*address) as other:
        anyio.run(main, backend=backend)


def test_only_hot_keys_are_cached_locally(address: tuple[str, int]) -> None:
    with Cluster(*address) as cluster, NearCache(cluster, hot_reads=20) as near:
        for _ in range(15):
            near.get("cool")
        assert len(near) == 0
        # Read in bursts, because on a loaded machine one read per poll would not reach the threshold.
        wait_until(
            lambda: not any(near.get("warm") for _ in range(25)) and len(near) == 1, "the key to become hot"
        )


def test_entries_from_a_hung_server_expire_after_the_staleness_bound() -> None:
    settings: Settings = {"retries_max": 0}
    with (
        StandaloneValkey() as valkey,
        Cluster(*valkey.address, **settings) as cluster,
        NearCache(cluster, hot_reads=0, bound=0.4) as near,
    ):
        cluster.set("a", 1)
        assert near.get("a") == b"1"
        with suspended(valkey.server.process.pid):
            wait_until(lambda: near.lookup("a") is MISSING, "the near-cache entry to expire")
        valkey.restart()
        cluster.set("a", 2)
        wait_until(lambda: near.get("a") == b"2" and near.lookup("a") == b"2", "a new connection")


def test_entries_are_invalidated_when_their_slot_migrates(valkey_cluster: ValkeyCluster) -> None:
    key = "moving"
    with Cluster(*valkey_cluster.address) as cluster, Cluster(*valkey_cluster.address) as other:
        slot = key_slot(key.encode())
        source = valkey_cluster.owner(slot)
        target = valkey_cluster.other_primary(source)
        with NearCache(cluster, hot_reads=0, bound=0.4) as near:
            other.set(key, 1)
            assert near.get(key) == b"1"
            for exporter, importer, value in ((source, target, b"2"), (target, source, b"3")):
                valkey_cluster.begin_migration(slot, exporter, importer)
                valkey_cluster.migrate_keys(slot, exporter, importer)
                valkey_cluster.finish_migration(slot, exporter, importer)
                other.set(key, value)
                wait_until(lambda value=value: near.get(key) == value, "the value from the slot's new owner")  # type: ignore[misc]


@pytest.mark.parametrize("backend", BACKENDS)
def test_async_near_cache_serves_and_invalidates_entries(address: tuple[str, int], backend: str) -> None:
    async def main() -> None:
        async with AsyncCluster(*address) as cluster, AsyncCluster(*address) as other:
            async with AsyncNearCache(cluster, hot_reads=0, bound=600) as near:
                cache = AsyncCache(cluster, prefix=backend, near=near)
                values = iter(range(100))

                # The tag's expiry is extended once per TTL, which invalidates the near-cache entries.
                @cache.cached(ttl=365 * 86_400, tags=["all"], ignore=["values"])
                async def value(number: int) -> int:
                    return next(values)

                async with anyio.create_task_group() as group:
                    for number in range(20):
                        group.start_soon(value, number)
                assert len(near) == 20
                assert await value(3) == near.lookup(value.key(3))
                await AsyncCache(other, prefix=backend).invalidate("all")
                await anyio.to_thread.run_sync(
                    wait_until, lambda: near.lookup(value.key(3)) is MISSING, "the invalidation"
                )
                assert await value(3) >= 20
                await other.set(backend, 1)
                assert [await near.get(backend), near.lookup(backend)] == [b"1", b"1"]
            assert len(near) == 0

    anyio.run(main, backend=backend)


def _work(cache: Cache, near: NearCache, number: int) -> bool:
    """Use the cache and near cache that the parent created before the fork."""
    key = f"forked{number % 3}"
    value = cache.get_or_load(key, lambda: [number % 3], 60)
    wait_until(
        lambda: cache.get_or_load(key, list, 60) == value and near.lookup(key) == value, "a near-cache entry"
    )
    return bool(value == [number % 3])


@pytest.mark.extended
@pytest.mark.parametrize("fork", FORKS)
def test_caches_created_before_a_fork_work_in_parent_and_children(fork, address: tuple[str, int]) -> None:
    def work() -> None:
        assert all(_work(cache, near, number) for number in range(12))

    with (
        Cluster(*address) as cluster,
        NearCache(cluster, hot_reads=0) as near,
        Cache(cluster, near=near) as cache,
    ):
        cluster.delete("forked0", "forked1", "forked2")
        cache.get_or_load("forked0", lambda: [0], 60)
        with child_running(fork, work), child_running(fork, work), child_running(fork, work):
            work()
