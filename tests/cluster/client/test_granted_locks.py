"""On pycluster, GETORLOCK takes the load lock on a miss. On other servers the cache silently falls back."""

import logging
import time
from collections import Counter
from collections.abc import Callable

import anyio
import pytest
from client_servers.valkey import ValkeyCluster, send_command
from support.waiting import wait_until

from pycluster.client import AsyncCluster, Cluster
from pycluster.client.patterns import AsyncCache, Cache
from pycluster.client.patterns.cache.loading.grants import GRANTED_LOCK_TTL_MS, LockGrants
from pycluster.client.patterns.cache.loading.load_locks import HOLDER_TIMEOUT_MS, LOCK_TTL_MS
from pycluster.runtime import clock
from pycluster.supervisor.testing.local_cluster import LocalCluster

LOADING = "pycluster.client.patterns.cache.loading"
COUNTED = ("get", "getorlock", "set", "delifeq")


def _count_commands(node: tuple[str, int], act: Callable[[], object]) -> Counter[str]:
    """Count the `COUNTED` commands and the errors that a node handles while `act` runs."""

    def read_counts() -> Counter[str]:
        counts = Counter[str]()
        for line in send_command(node, "INFO", "commandstats", "errorstats").decode().splitlines():
            name, _, fields = line.partition(":")
            if name.removeprefix("cmdstat_") in COUNTED or name in ("errorstat_ERR", "errorstat_NOPERM"):
                counts[name.partition("_")[2]] = int(fields.partition(",")[0].partition("=")[2])
        return counts

    before = read_counts()
    act()
    return read_counts() - before


def test_miss_takes_two_commands_and_hit_takes_one(
    pycluster_cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in ("grants", "load_locks"):  # no lock renewal, however loaded the machine is
        monkeypatch.setattr(f"{LOADING}.{module}.FIRST_RENEWAL_DELAY_MS", 60_000)
    with Cluster(*pycluster_cluster.address) as cluster:
        cache, node = Cache(cluster), cluster.primary_of("counted")

        def get() -> None:
            assert cache.get_or_load("counted", lambda: 7, 60, early=0) == 7

        assert _count_commands(node, get) == {"getorlock": 1, "set": 1}
        assert _count_commands(node, get) == {"getorlock": 1}


@pytest.mark.parametrize("tags", [[], ["{unknown}"]], ids=["plain", "tagged"])
def test_getorlock_is_not_tried_again_on_a_server_that_lacks_it(
    valkey_cluster: ValkeyCluster, caplog: pytest.LogCaptureFixture, tags: list[str]
) -> None:
    with Cluster(*valkey_cluster.address) as cluster, caplog.at_level(logging.INFO, "pycluster"):
        cache, node = Cache(cluster), cluster.primary_of("unknown")

        def miss() -> None:
            cache.delete("unknown")
            assert [cache.get_or_load("unknown", lambda: 7, 60, tags=tags), cache.get("unknown")] == [7, 7]

        assert _count_commands(node, miss)["ERR"] > 0
        assert _count_commands(node, miss).keys() == {"get", "set"}
    assert not caplog.records


def test_getorlock_is_not_tried_again_after_noperm(
    pycluster_cluster: LocalCluster, caplog: pytest.LogCaptureFixture
) -> None:
    with Cluster(*pycluster_cluster.address) as admin:
        node = admin.primary_of("refused")
    assert (
        send_command(node, "ACL", "SETUSER", "earlier", "on", ">secret", "~*", "+@all", "-getorlock") == b"OK"
    )
    with Cluster(*node, username="earlier", password="secret") as cluster:
        cache = Cache(cluster)

        def get() -> None:
            assert cache.get_or_load("refused", lambda: 7, 60, early=0) == 7

        assert _count_commands(node, get) == {"NOPERM": 1, "get": 1, "set": 2}
        assert _count_commands(node, get) == {"get": 1}
    send_command(node, "ACL", "DELUSER", "earlier")
    assert not caplog.records


def test_orphaned_getorlock_lock_expires_before_the_holder_timeout(
    pycluster_cluster: LocalCluster,
) -> None:
    with Cluster(*pycluster_cluster.address) as cluster:
        assert (
            cluster.execute(
                "GETORLOCK", "unheard", LockGrants(clock.monotonic_ms).offer_lock(), GRANTED_LOCK_TTL_MS
            )
            == 1
        )
        start_s = time.monotonic()
        assert Cache(cluster).get_or_load("unheard", lambda: 7, 60) == 7
        assert time.monotonic() - start_s < HOLDER_TIMEOUT_MS / 1_000


def _is_renewed(node: tuple[str, int], key: str) -> bool:
    return bool(send_command(node, "PTTL", key) > int(GRANTED_LOCK_TTL_MS))


def test_getorlock_lock_is_renewed_early_by_sync_and_async_loaders(
    pycluster_cluster: LocalCluster, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(f"{LOADING}.load_locks.RENEWAL_INTERVAL_MS", 10 * LOCK_TTL_MS)
    with Cluster(*pycluster_cluster.address) as cluster:
        node = cluster.primary_of("early")

        def load(key: str) -> None:
            wait_until(lambda: _is_renewed(node, key), "the first renewal")

        Cache(cluster).get_or_load("{early}:thread", lambda: load("{early}:thread"), 60)

    async def main() -> None:
        async with AsyncCluster(*node) as cluster:
            key = "{early}:task"
            await AsyncCache(cluster).get_or_load(key, lambda: anyio.to_thread.run_sync(load, key), 60)

    anyio.run(main)
