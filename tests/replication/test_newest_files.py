"""At startup, a node loads the persistence files with the newest data, regardless of their mtimes."""

import re
import shutil
from pathlib import Path

import pytest
from replication.servers import StartPeer, wait_in_sync
from support.waiting import wait_until

from pycluster.node._engine import check_aof, rdb_position
from pycluster.supervisor.monitoring.node_problems import find_problems

MANIFEST = "appendonlydir/appendonly.aof.manifest"


def log_of(peer_folder: Path) -> str:
    """Return the log of the most recently started node."""
    newest = max(peer_folder.glob("*.log"), key=lambda path: path.stat().st_mtime_ns)
    return newest.read_text()


def test_newer_rdb_is_preferred_over_a_stale_aof(start: StartPeer) -> None:
    peer = start(appendonly="yes")
    peer.client.set("old", 1)
    peer.client.config_set("appendonly", "no")
    peer.client.delete("old")
    peer.client.set("new", 2)
    peer.client.save()
    # Make the mtimes suggest that the AOF is newer.
    for path in (peer.folder / "appendonlydir").iterdir():
        path.touch()
    peer.kill()
    peer.restart()
    assert peer.client.keys() == ["new"]
    # The RDB file has become the AOF base, and new writes are appended.
    peer.client.config_set("appendfsync", "always")
    peer.client.set("newer", 3)
    peer.kill()
    peer.restart()
    assert sorted(peer.client.keys()) == ["new", "newer"]


def test_newer_aof_is_loaded_even_with_appendonly_off(start: StartPeer) -> None:
    peer = start(appendonly="yes", appendfsync="always", save="3600 1")
    peer.client.set("old", 1)
    peer.client.save()
    peer.client.set("new", 2)
    peer.kill()
    peer.options["appendonly"] = "no"
    for _ in range(2):
        peer.restart()
        assert sorted(peer.client.keys()) == ["new", "old"]
    peer.client.delete("old")
    peer.restart()
    peer.options["appendonly"] = "yes"
    peer.restart()
    assert peer.client.keys() == ["new"]


@pytest.mark.parametrize("kind", ["ours", "valkey"])
def test_copied_rdb_is_loaded_only_if_the_aof_is_empty(start: StartPeer, kind: str) -> None:
    other, peer = start(kind), start(appendonly="yes")
    other.client.set("from", "elsewhere")
    other.client.save()
    dump = other.folder / "dump.rdb"
    # The AOF is still empty.
    peer.process.stop()
    shutil.copy(dump, peer.folder)
    peer.restart()
    assert peer.client.get("from") == "elsewhere"
    peer.client.flushall()
    peer.client.set("own", 1)
    peer.process.stop()
    shutil.copy(dump, peer.folder)
    peer.restart()
    assert peer.client.keys() == ["own"]
    assert re.search(r"not loading \S*dump\.rdb", log_of(peer.folder))


def test_power_loss_during_post_sync_aof_rewrite_keeps_the_old_data(start: StartPeer) -> None:
    primary, replica = start(), start(appendonly="yes")
    replica.client.set("old", 1)
    for number in range(50):
        primary.client.set(f"k{number}", "v")
    # Slow down the rewrite so that it is incomplete at the simulated power loss.
    replica.client.config_set("rdb-key-save-delay", 1_000_000)
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    assert replica.client.info("persistence")["aof_rewrite_in_progress"]
    after = start(appendonly="yes")
    after.process.stop()
    shutil.rmtree(after.folder)
    shutil.copytree(replica.folder, after.folder)
    primary.client.save()
    position, synced = (
        check_aof(after.folder / MANIFEST, False)[-1]["place"],
        rdb_position(primary.folder / "dump.rdb"),
    )
    assert position is not None
    assert synced is not None
    assert position[1] != synced[1]
    after.restart()
    assert after.client.keys() == ["old"]
    replica.client.config_set("rdb-key-save-delay", 0)
    wait_until(
        lambda: not replica.client.info("persistence")["aof_rewrite_in_progress"], "the AOF rewrite to finish"
    )
    position = check_aof(replica.folder / MANIFEST, False)[-1]["place"]
    assert position is not None
    assert position[1] == synced[1]


@pytest.mark.parametrize("kind", ["valkey", "redis"])
def test_valkey_and_redis_ignore_replication_position_markers(start: StartPeer, kind: str) -> None:
    peer = start(appendonly="yes", save="3600 1")
    peer.client.set("key", 1)
    peer.process.stop()
    assert check_aof(peer.folder / MANIFEST, False)[-1]["place"] is not None
    peer.kind = kind
    for appendonly in ("yes", "no"):
        peer.options["appendonly"] = appendonly
        peer.restart()
        assert peer.client.get("key") == "1"
        if appendonly == "yes":
            peer.client.set("other", 1)
            peer.process.stop()
            # Other servers append no replication position.
            assert check_aof(peer.folder / MANIFEST, False)[-1]["place"] is None
            peer.client.close()
    peer.kind, peer.options["appendonly"] = "ours", "yes"
    peer.restart()
    assert peer.client.get("other") == "1"


@pytest.mark.parametrize(
    ("settings", "obstacle", "status"),
    [
        ({"save": "3600 1"}, "dump.rdb", "rdb_last_bgsave_status"),
        ({"appendonly": "yes"}, "appendonlydir/temp-appendonly.aof.incr", "aof_last_bgrewrite_status"),
    ],
)
def test_failure_to_save_a_full_sync_is_reported_and_retried(
    start: StartPeer, settings: dict[str, str], obstacle: str, status: str
) -> None:
    primary, replica = start(), start(**settings)
    primary.client.set("key", 1)
    (replica.folder / obstacle).mkdir()
    replica.replicate_from(primary.port)
    wait_until(
        lambda: (info := replica.client.info())[status] == "err" and info["full_sync_unsaved"], "the error"
    )
    fields = {name: str(value) for name, value in replica.client.info("persistence").items()}
    (replica.folder / obstacle).rmdir()
    assert find_problems(fields).disk.endswith("the data of its last full sync is not on disk")
    if "appendonly" in settings:
        # The backoff of rewrites soon reaches a minute, so follow the advice of `doctor`.
        pipeline = replica.client.pipeline(transaction=False)
        pipeline.bgrewriteaof()
        pipeline.execute(raise_on_error=False)
    wait_until(lambda: not replica.client.info()["full_sync_unsaved"], "the retry")
    assert replica.client.info()["aof_enabled"] == ("appendonly" in settings)
