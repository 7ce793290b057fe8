"""A restore revives no tag and no lock, and the backup of a full port fits that port."""

import random
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Any

import pytest
import redis
from client_servers.django_backend import url
from support.backups import output_of

from pycluster.client import Cluster
from pycluster.client.patterns import Cache, Change, Lock, SemanticCache, SpreadKeys, WriteBehind
from pycluster.client.patterns.django import ClusterCache
from pycluster.supervisor.testing.local_cluster import LocalCluster
from pycluster.transfer.backup.restore_run import DELETED_KEYS_NOTE
from pycluster.transfer.snapshot_keys import MEMORY_BYTES_MAX

TTL_S = 3_600
TOKEN = "0123456789abcdef"


@pytest.fixture(scope="module")
def cluster() -> Iterator[LocalCluster]:
    with LocalCluster(nodes=1, replicas=0, plain_port=0) as cluster:
        yield cluster


@pytest.fixture
def client(cluster: LocalCluster) -> Iterator[Any]:
    with Cluster.from_url(cluster.url) as client:
        yield client
        client.flushall()


@pytest.fixture
def plain(cluster: LocalCluster) -> Iterator[Any]:
    with redis.Redis.from_url(cluster.plain_url) as client:
        yield client
        client.config_set("maxmemory", 0, "maxmemory-policy", "noeviction")
        client.flushall()


def run(cluster: LocalCluster, *args: object, status: int = 0) -> str:
    return output_of(*args, "--dir", cluster.directory, status=status)


def restore(cluster: LocalCluster, *args: object) -> str:
    """Restore, check that the dry run predicted the key counts, and return their summary."""
    outputs = run(cluster, "restore", *args, "--dry-run"), run(cluster, "restore", *args)
    predicted, actual = (next(line for line in text.splitlines() if line[:1].isdigit()) for text in outputs)
    assert predicted.split()[0] == actual.split()[0]
    assert predicted.partition(";")[2] == actual.partition(";")[2]
    return actual


@pytest.mark.parametrize("mode", ["--missing", "--replace", "--replace --match *", "--lost-slots 0-16383"])
def test_deleted_values_return_and_invalidated_tags_do_not(
    cluster: LocalCluster, client: Any, tmp_path: Path, mode: str
) -> None:
    cache, spread = Cache(client, prefix="shop", compress_above=None), SpreadKeys(client)
    django = ClusterCache(url(cluster.address), {"TIMEOUT": None})
    semantic = SemanticCache(client, "answers", lambda _prompt: [1.0, 0.0], ttl=TTL_S)
    row = "old"

    @cache.cached(ttl=TTL_S, ignore=["row"])  # `row` stands for the database
    def page(size: int) -> str:
        return row * size

    sizes = (1, 100, 10_000, 500_000)
    for size in sizes:
        page(size)
    cache.set("before", row, TTL_S, tags=["users"])
    django.set("versioned", row)
    semantic.set("question", row, namespace="tenant")
    spread.set("hot", row, TTL_S)
    for key in client.scan_iter("*:wake:*"):  # these could expire between the dry run and the real run
        client.delete(key)
    run(cluster, "backup", tmp_path / "backup")
    cache.set("after", row, TTL_S, tags=["users"])

    row = "new"
    for size in sizes:
        page.invalidate(size)
    cache.invalidate("users")
    django.incr_version("versioned")
    semantic.clear("tenant")
    spread.delete("hot")

    assert "skipped 1 cache tag " in restore(cluster, tmp_path / "backup", *mode.split())
    assert [cache.get("before"), cache.get("after")] == [None, None]
    assert {page(size)[:3] for size in sizes} == {"old"}
    assert (django.get("versioned"), spread.get("hot")) == ("old", b"old")
    assert client.keys("semantic:*:" + "?" * 32)


def test_dry_run_and_restore_state_that_deleted_keys_return(
    cluster: LocalCluster, client: Any, tmp_path: Path
) -> None:
    client.set("kept", 1)
    run(cluster, "backup", tmp_path / "backup")
    for options in (["--dry-run"], []):
        assert DELETED_KEYS_NOTE in run(cluster, "restore", tmp_path / "backup", "--replace", *options)


def test_only_the_keys_of_the_same_data_set_exclude_tags(
    cluster: LocalCluster, client: Any, plain: Any, tmp_path: Path
) -> None:
    cache = Cache(client)
    cache.set("page", "text", TTL_S, tags=["pages"])
    client.set("cdc:{1}:shop:public.orders", TOKEN, ex=TTL_S)
    plain.set("order", "paid")
    run(cluster, "backup", tmp_path / "backup")
    for option in ("--only=slots", "--missing"):
        client.flushall()
        summary = restore(cluster, tmp_path / "backup", option)
        assert summary.endswith("; skipped 1 key of a PostgreSQL follower")
        assert cache.get("page") == "text"


def test_load_locks_are_skipped_in_a_data_set_with_keys(
    cluster: LocalCluster, client: Any, tmp_path: Path
) -> None:
    cache = Cache(client)

    @cache.cached(ttl=TTL_S, key="page")
    def page() -> str:
        return run(cluster, "backup", tmp_path / "backup")

    page()
    client.flushall()
    client.set("other", 1)
    assert restore(cluster, tmp_path / "backup", "--missing").startswith(
        "0 keys restored; skipped 1 lock key"
    )


@pytest.mark.parametrize("mode", ["--missing", "--replace"])
def test_released_lock_stays_free_and_held_lock_keeps_its_holder(
    cluster: LocalCluster, client: Any, tmp_path: Path, mode: str
) -> None:
    with (
        Lock(client, "free", ttl=TTL_S),
        Lock(client, "held", ttl=TTL_S),
        client.lock("plain-free", timeout=TTL_S),
        client.lock("plain-held", timeout=TTL_S),
    ):
        run(cluster, "backup", tmp_path / "backup")
    # Leaving the block raises an error if a lock has been lost.
    with Lock(client, "held", ttl=TTL_S), client.lock("plain-held", timeout=TTL_S):
        summary = restore(cluster, tmp_path / "backup", mode)
        assert f"skipped {3 if mode == '--missing' else 6} lock keys" in summary
        assert client.exists("free") + client.exists("{free}:held") + client.exists("plain-free") == 0


def test_empty_cluster_gets_the_locks_of_the_backup(
    cluster: LocalCluster, client: Any, tmp_path: Path
) -> None:
    # Leaving the block raises an error if a lock has been lost.
    with Lock(client, "held", ttl=TTL_S), client.lock("plain-held", timeout=TTL_S):
        run(cluster, "backup", tmp_path / "backup")
        client.flushall()
        assert "skipped" not in restore(cluster, tmp_path / "backup")
        assert not client.lock("plain-held").acquire(blocking=False)


@pytest.mark.parametrize("size_bytes", [10, MEMORY_BYTES_MAX], ids=["small", "chunked"])
@pytest.mark.gate_cases("small")
def test_restored_journal_is_not_written_over_newer_rows(
    cluster: LocalCluster, client: Any, tmp_path: Path, size_bytes: int
) -> None:
    written: list[Change] = []
    users = WriteBehind(Cache(client), "users", written.extend, ttl=TTL_S, interval=0)
    old = random.randbytes(size_bytes).hex()
    users.set("user:7", old)
    client.xadd("journal:audit", {"event": "login"})
    run(cluster, "backup", tmp_path / "backup")
    with users:
        users.set("user:7", "new")
    written.clear()
    with users:
        restore(cluster, tmp_path / "backup", "--replace")
    assert not written
    assert [change.value for change in users.recovered()] == [old]
    assert client.xinfo_groups("journal:audit") == []


def test_application_keys_with_similar_names_are_restored(
    cluster: LocalCluster, plain: Any, tmp_path: Path
) -> None:
    plain.set("tag:persistent", TOKEN)
    plain.sadd("tag:python", "post:1")
    plain.hset(f"semantic:notes:{TOKEN * 2}", "text", "note")
    plain.expire(f"semantic:notes:{TOKEN * 2}", TTL_S)
    for key, value in {
        "shop:tag:name": "sixteen letters!",
        "tag:count": 7,
        "door": f"lock:{TOKEN} and more",
        "page:etag:home": TOKEN * 2,
        "cdc:{1}:orders:offset": "0/16B3748",
        "{0123456789ab}:cart": "book",
        "image": b"\xfc\x01" + b"pixel" * 20,
    }.items():
        plain.set(key, value, ex=TTL_S)
    run(cluster, "backup", tmp_path / "backup")
    plain.flushall()
    plain.set("order", "paid")
    assert restore(cluster, tmp_path / "backup", "--missing") == "10 keys restored"


def fill(plain: Any, policy: str) -> None:
    plain.config_set("maxmemory", "16mb", "maxmemory-policy", policy)
    rng = random.Random(1)
    with suppress(redis.exceptions.OutOfMemoryError):
        for number in range(4_500):
            plain.set(f"job:{number}", rng.randbytes(4_000))


@pytest.mark.extended
def test_backup_of_a_full_port_fits_that_port(cluster: LocalCluster, plain: Any, tmp_path: Path) -> None:
    fill(plain, "noeviction")
    keys, backup = plain.dbsize(), tmp_path / "backup"
    run(cluster, "backup", backup)
    assert restore(cluster, backup, "--missing").startswith("0 keys restored")
    plain.flushall()
    assert restore(cluster, backup) == restore(cluster, backup, "--replace") == f"{keys} keys restored"
    plain.delete(*(f"job:{number}" for number in range(20)))
    assert restore(cluster, backup, "--missing").startswith("20 keys restored")
    assert plain.dbsize() == keys
    plain.flushall()
    plain.config_set("maxmemory", "12mb")
    assert "--missing" not in run(cluster, "restore", backup, "--replace", "--yes", status=1)
    assert plain.dbsize() < 0.8 * keys


@pytest.mark.extended
def test_restore_of_a_full_cache_can_be_repeated(cluster: LocalCluster, plain: Any, tmp_path: Path) -> None:
    fill(plain, "allkeys-lru")
    keys, backup = plain.dbsize(), tmp_path / "backup"
    run(cluster, "backup", backup)
    run(cluster, "restore", backup, "--missing")
    plain.flushall()
    for _ in range(2):
        run(cluster, "restore", backup, "--missing")
        assert plain.dbsize() > 0.95 * keys


def test_no_prefix_revives_a_tag(cluster: LocalCluster, client: Any, tmp_path: Path) -> None:
    caches = [Cache(client, prefix=prefix) for prefix in ("e", "page:e", "page_e", "etag:")]
    for cache in caches:
        cache.set("page", "old", TTL_S, tags=["users"])
    run(cluster, "backup", tmp_path / "backup")
    for cache in caches:
        cache.invalidate("users")
    output = run(cluster, "restore", tmp_path / "backup", "--replace")
    assert [cache.get("page") for cache in caches] == [None] * 4
    assert "'page:etag:users'" in output


@pytest.mark.extended
def test_large_key_warns_of_oom_and_does_not_inflate_later_backups(
    cluster: LocalCluster, plain: Any, tmp_path: Path
) -> None:
    plain.config_set("maxmemory", "16mb")
    rng, large, full = random.Random(1), tmp_path / "large", tmp_path / "full"
    for _ in range(2_600):
        plain.lpush("queue", rng.randbytes(4_000))
    run(cluster, "backup", large)
    plain.flushall()
    run(cluster, "restore", large)
    assert "may fail with OOM" in run(cluster, "restore", large, "--replace", "--dry-run")
    plain.flushall()
    fill(plain, "noeviction")
    keys = plain.dbsize()
    run(cluster, "backup", full)
    plain.flushall()
    assert restore(cluster, full) == f"{keys} keys restored"
