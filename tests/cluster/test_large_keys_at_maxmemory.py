"""The chunks of a large value neither count towards `maxmemory` nor cause evictions."""

import random
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest
import redis
from differential.server import start_subject
from support.backups import address, run, succeed
from support.waiting import wait_until

from pycluster.transfer.large_values import CHUNK_BYTES, buffer_key

MIB = 1 << 20
BLOCK = random.Random(0).randbytes(CHUNK_BYTES)
POLICIES = ["noeviction", "allkeys-lru", "allkeys-random", "volatile-ttl"]
SMALL_KEY_COUNT = 300


@contextmanager
def standalone(folder: Path, **options: str) -> Iterator[Any]:
    folder.mkdir(exist_ok=True)
    with start_subject(folder, dir=str(folder), **options) as node, redis.Redis(port=node.port) as client:
        yield client


def fill(node: Any, policy: str, kind: str = "hash", block_count: int = 12) -> None:
    """Write a key that takes most of the memory and exceeds the request limit. Leave 256 KiB free."""
    for number in range(block_count):
        node.hset("large", number, BLOCK) if kind == "hash" else node.append("large", BLOCK)
    for number in range(SMALL_KEY_COUNT):
        node.set(number, BLOCK[:5_000], ex=86_400)
    node.config_set("proto-max-bulk-len", "1mb", "maxmemory-policy", policy, "maxmemory", "1gb")
    info = node.info("memory")
    node.config_set("maxmemory", info["used_memory"] - info["mem_not_counted_for_evict"] + MIB // 4)


def abandon_upload(node: Any, key: bytes, chunk_count: int) -> None:
    for index in range(chunk_count):
        node.execute_command("RESTORECHUNK", buffer_key(key), index, BLOCK)


def assert_complete(node: Any, buffer_count: int = 0) -> None:
    assert node.exists("large")
    assert (node.dbsize(), node.info()["evicted_keys"]) == (SMALL_KEY_COUNT + 1 + buffer_count, 0)


def test_replacing_a_large_key_in_a_full_cache_evicts_nothing(tmp_path: Path) -> None:
    with standalone(tmp_path) as node:
        fill(node, "allkeys-lru")
        node.save()
        node.hset("large", "mistake", 1)
        succeed("restore", str(tmp_path / "dump.rdb"), "--to", address(node), "--replace", "--match", "large")
        assert not node.hexists("large", "mistake")
        assert_complete(node)


@pytest.mark.extended("runs four restores")
@pytest.mark.parametrize("kind", ["hash", "string"])
@pytest.mark.parametrize("policy", POLICIES)
def test_backup_fits_its_full_source_in_every_mode(tmp_path: Path, policy: str, kind: str) -> None:
    with standalone(tmp_path) as node:
        fill(node, policy, kind, block_count=40)
        node.save()
        restore = ("restore", str(tmp_path / "dump.rdb"), "--to", address(node))

        done = run(*restore, "--replace", "--match", "large")
        assert (done.returncode, "warning" in done.stderr) == (0, False), done.stderr
        assert_complete(node)

        node.delete("large")
        abandon_upload(node, b"large", 30)
        succeed(*restore, "--missing")
        assert_complete(node)

        node.flushall()
        abandon_upload(node, b"large", 30)
        succeed(*restore)
        assert_complete(node)

        succeed(*restore, "--replace")
        assert_complete(node)


@pytest.mark.extended("runs a backup and a restore")
def test_large_key_is_replaced_although_its_chunks_fill_the_replication_backlog(tmp_path: Path) -> None:
    with standalone(tmp_path / "node") as node:
        fill(node, "noeviction")
        succeed("backup", str(tmp_path / "backup"), "--from", address(node))
        assert node.info()["repl_backlog_active"] == 1
        succeed("restore", str(tmp_path / "backup"), "--to", address(node), "--replace", "--match", "large")
        assert_complete(node)


@pytest.mark.extended("restarts a node, and promotes its replica")
def test_abandoned_buffer_evicts_nothing_after_a_restart_or_a_promotion(tmp_path: Path) -> None:
    with standalone(tmp_path / "primary") as primary, standalone(tmp_path / "replica") as replica:
        replica.replicaof(*address(primary).split(":"))
        wait_until(lambda: replica.info()["master_link_status"] == "up", "the full sync")
        fill(primary, "allkeys-lru")
        maxmemory = primary.info()["maxmemory"] + MIB
        primary.config_set("maxmemory", 0)
        abandon_upload(primary, b"large", 12)
        assert primary.wait(1, 60_000) == 1
        primary.save()
        replica.config_set("repl-backlog-size", "16kb", "maxmemory", maxmemory)
        replica.config_set("maxmemory-policy", "allkeys-lru")
        replica.replicaof("NO", "ONE")
        replica.set(0, "new")
        assert_complete(replica, buffer_count=1)
    options = {"maxmemory": str(maxmemory), "maxmemory-policy": "allkeys-lru"}
    with standalone(tmp_path / "primary", **options) as restarted:
        restarted.set(0, "new")
        assert_complete(restarted, buffer_count=1)


def test_buffers_are_bounded_and_survive_evictions(tmp_path: Path) -> None:
    with standalone(tmp_path, **{"maxmemory": "4mb", "maxmemory-policy": "volatile-ttl"}) as node:
        with pytest.raises(redis.OutOfMemoryError, match="twice 'maxmemory'"):
            abandon_upload(node, b"large", 17)
        for number in range(60):
            node.set(number, BLOCK[:100_000], ex=86_400)
        assert node.info()["evicted_keys"] > 0
        assert node.llen(buffer_key(b"large")) == 15

        node.flushall()
        for number in range(64):
            node.execute_command("RESTORECHUNK", f"{{0}}pycluster:restore:{number:032}", 0, "x")
        with pytest.raises(redis.OutOfMemoryError, match="64 keys"):
            abandon_upload(node, b"large", 1)


def test_chunks_cannot_grow_the_data_of_a_node_that_is_out_of_memory(tmp_path: Path) -> None:
    with standalone(tmp_path) as node:
        fill(node, "noeviction")
        payload = node.dump("large")
        wait_until(lambda: node.info()["mem_not_counted_for_evict"] < MIB // 8, "the release of the reply")
        node.config_set("maxmemory", node.info()["maxmemory"] - MIB)
        with pytest.raises(redis.OutOfMemoryError):
            node.execute_command("RESTORECHUNK", "other name", 0, "x")
        for index, start in enumerate(range(0, len(payload), CHUNK_BYTES)):
            node.execute_command("RESTORECHUNK", buffer_key(b"copy"), index, payload[start:][:CHUNK_BYTES])
        with pytest.raises(redis.OutOfMemoryError):
            node.execute_command("RESTOREFROM", "copy", 0, buffer_key(b"copy"))
        assert not node.exists("copy", buffer_key(b"copy"))
