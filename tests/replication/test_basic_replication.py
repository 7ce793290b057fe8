"""Basic replication between pycluster, Valkey and Redis in any combination."""

import subprocess
from pathlib import Path

import pytest
import redis
from replication.servers import StartPeer, fill, run_writes, wait_in_sync
from support.waiting import wait_until

from pycluster.cli.commands.check import check_rdb_file


@pytest.mark.parametrize(
    ("primary_kind", "replica_kind"),
    [("ours", "ours"), ("ours", "valkey"), ("ours", "redis"), ("valkey", "ours"), ("redis", "ours")],
)
def test_replica_has_the_same_data_as_its_primary(
    start: StartPeer, primary_kind: str, replica_kind: str
) -> None:
    primary, replica = start(primary_kind), start(replica_kind)
    replica.client.set("of its own", "is gone afterwards")
    fill(primary)
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    run_writes(primary)
    wait_in_sync(primary, replica)
    primary.client.swapdb(0, 3)
    primary.client.flushdb()
    run_writes(primary, rounds=1)
    wait_in_sync(primary, replica)


def test_chained_replicas_share_the_replication_id_and_offset(start: StartPeer) -> None:
    first, second, third = start(), start(), start()
    fill(first, 20)
    second.replicate_from(first.port)
    # The replication stream has a non-default database selected when the third server connects.
    first.command("SELECT", 9)
    first.client.set("in nine", "1")
    wait_in_sync(first, second)
    third.replicate_from(second.port)
    first.client.set("in nine", "2")
    first.command("SELECT", 0)
    run_writes(first)
    wait_in_sync(first, second, third)
    peers = first, second, third
    assert len({peer.info["master_replid"] for peer in peers}) == 1
    # An expiry or a heartbeat can still advance the offset.
    wait_until(lambda: len({peer.info["master_repl_offset"] for peer in peers}) == 1, "equal offsets")


def test_replicas_that_connect_together_share_a_snapshot(start: StartPeer) -> None:
    primary = start(repl_diskless_sync_delay="3600", repl_diskless_sync_max_replicas="3")
    replicas = [start() for _ in range(3)]
    fill(primary, 50)
    for replica in replicas:
        replica.command("REPLICAOF", "127.0.0.1", primary.port)
    for replica in replicas:
        replica.wait_linked()
    run_writes(primary)
    wait_in_sync(primary, *replicas)
    assert primary.client.info("stats")["sync_full"] == 3


def test_writes_during_a_full_sync_are_replicated(start: StartPeer) -> None:
    primary, replica = start(), start()
    primary.command("DEBUG", "POPULATE", 100_000, "key", 300)
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    number = 0
    while not replica.is_linked:
        primary.client.set(f"key:{number}", "changed")
        primary.client.delete(f"key:{number + 50_000}")
        number += 1
    wait_in_sync(primary, replica)


def test_replica_is_read_only_and_reports_its_primary(start: StartPeer) -> None:
    primary, replica = start(), start()
    replica.replicate_from(primary.port)
    with pytest.raises(redis.ReadOnlyError):
        replica.client.set("k", "v")
    assert replica.command("ROLE")[:4] == ["slave", "127.0.0.1", primary.port, "connected"]
    wait_until(lambda: len(primary.command("ROLE")[2]) == 1, "the replica to be online")
    assert primary.command("ROLE")[2][0][:2] == ["127.0.0.1", str(replica.port)]
    assert primary.info["slave0"]["state"] == "online"
    flags = {client["flags"] for client in primary.client.client_list()}
    assert "S" in flags
    assert "M" in {client["flags"] for client in replica.client.client_list()}


def test_replica_deletes_expired_keys_only_when_the_primary_does(start: StartPeer) -> None:
    primary, replica = start(), start()
    replica.replicate_from(primary.port)
    primary.command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    primary.client.set("k", "v", px=1)
    # Do not access the key on the primary yet, because that would expire it.
    wait_until(lambda: replica.client.dbsize() == 1, "the key to be replicated")
    wait_until(lambda: replica.client.get("k") is None, "the key to expire")
    assert replica.client.dbsize() == 1
    assert primary.client.get("k") is None
    wait_until(lambda: replica.client.dbsize() == 0, "the key to be deleted")


def test_redis_cli_rdb_downloads_a_valid_snapshot(start: StartPeer, tmp_path: Path) -> None:
    primary = start()
    fill(primary, 20)
    target = tmp_path / "image.rdb"
    subprocess.run(["redis-cli", "-p", str(primary.port), "--rdb", str(target)], check=True, timeout=30)
    subprocess.run(["redis-check-rdb", str(target)], check=True, timeout=30, stdout=subprocess.DEVNULL)
    assert check_rdb_file(target).verdict == "the file is intact"
    data = target.read_bytes()
    assert b"used-mem" in data
    target.write_bytes(data.replace(b"used-mem", b"used-mex"))
    assert "checksum mismatch" in check_rdb_file(target).verdict
