"""A replica whose old and new data do not fit together receives a full sync to disk."""

import os
import resource
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
import redis
from differential.server import start_program
from replication.servers import Peer, StartPeer, fill, run_writes, wait_in_sync
from support.machine_memory import RESERVE_MIB, MachineMemory
from support.processes import suspended
from support.retries import NO_RETRY
from support.value_sizes import changing_size
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster

MIB = 1 << 20
KEY_COUNT = 12_000
LIMIT = "24mb"
"""Holds one copy of the keys, but not two."""
HOLD_US = 1_000_000_000
"""A `key-load-delay` that holds a load until the setting is reset."""


@pytest.fixture(autouse=True)
def _needs_disk(tmp_path: Path) -> None:
    if subprocess.check_output(["stat", "--file-system", "--format=%T", tmp_path]) == b"tmpfs\n":
        pytest.skip("the temporary directory is in memory")


def write_keys(client: redis.Redis, prefix: str, count: int = KEY_COUNT) -> None:
    """Write values of changing sizes, 1 KiB on average. An old key and its successor differ in size."""
    for start in range(0, count, 1_000):
        size = changing_size(512, 3 * start // count + (prefix == "old"))
        client.mset({f"{{k}}{prefix}:{n}": os.urandom(size).hex() for n in range(start, start + 1_000)})


def start_pair(start: StartPeer, kind: str = "ours", **options: str) -> tuple[Peer, Peer]:
    """Start a primary, and a server with other keys that will become its replica."""
    primary, replica = start(kind), start(**({"maxmemory": LIMIT} | options))
    write_keys(primary.client, "new")
    write_keys(replica.client, "old")
    return primary, replica


def hold_load(primary: Peer, replica: Peer) -> None:
    replica.client.config_set("key-load-delay", HOLD_US)
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: replica.client.info("persistence")["loading"] == 1, "the snapshot's load")


def peak_resident_bytes(pid: int) -> int:
    return int(Path(f"/proc/{pid}/status").read_text().split("VmHWM:")[1].split()[0]) << 10


@pytest.mark.gate_cases("ours")
@pytest.mark.parametrize("kind", ["ours", "valkey"])
def test_snapshot_from_disk_equals_the_primary(start: StartPeer, kind: str) -> None:
    primary, replica = start_pair(start, kind)
    fill(primary)
    primary.client.function_load("#!lua name=lib\nredis.register_function('f', function() return 1 end)")
    replica.replicate_from(primary.port)
    run_writes(primary)
    wait_in_sync(primary, replica)
    assert replica.info["master_syncs_to_disk"] == 1
    assert len(replica.client.function_list()) == 1
    assert not list(replica.folder.glob("temp-*"))


@pytest.mark.extended
def test_stream_that_follows_a_length_prefixed_snapshot_waits_for_the_load(start: StartPeer) -> None:
    primary, replica = start_pair(start, "valkey")
    primary.client.config_set("repl-diskless-sync", "no")
    hold_load(primary, replica)
    for _ in range(1_000):
        primary.client.incr("counter")
    replica.client.config_set("key-load-delay", 0)
    wait_until(lambda: replica.is_linked, "the link")
    wait_in_sync(primary, replica)
    assert primary.client.info("stats")["sync_full"] == 1


def test_snapshot_that_fits_beside_the_old_data_needs_no_file(start: StartPeer) -> None:
    primary, replica = start_pair(start, maxmemory="100mb")
    replica.replicate_from(primary.port)
    assert "master_syncs_to_disk" not in replica.info


@pytest.mark.extended
def test_full_sync_of_a_full_replica_needs_no_second_copy(start: StartPeer) -> None:
    primary, replica = start(), start(maxmemory="128mb")
    write_keys(primary.client, "new", 100_000)
    write_keys(replica.client, "old", 100_000)
    before_bytes = peak_resident_bytes(replica.process.pid)
    replica.replicate_from(primary.port)
    assert replica.client.dbsize() == 100_000
    assert peak_resident_bytes(replica.process.pid) - before_bytes < 128 * MIB / 10


def test_old_data_is_served_until_the_snapshot_is_complete(start: StartPeer) -> None:
    primary, replica = start_pair(start)
    primary.client.config_set("rdb-key-save-delay", 1_000)
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: replica.info.get("master_sync_read_bytes", 0) > 100_000, "the transfer")
    assert replica.client.exists("{k}old:1")
    primary.kill()
    replica.promote()
    assert set(replica.client.keys()) == {f"{{k}}old:{n}" for n in range(KEY_COUNT)}


def test_load_outlives_the_link_and_continues_with_a_partial_resync(start: StartPeer) -> None:
    primary, replica = start_pair(start)
    hold_load(primary, replica)
    with pytest.raises(redis.BusyLoadingError):
        redis.Redis(port=replica.port, retry=NO_RETRY).get("{k}new:1")
    primary.client.set("later", 1)
    replica.client.client_kill_filter(_type="master")
    replica.client.config_set("key-load-delay", 0)
    wait_in_sync(primary, replica)
    assert primary.client.info("stats")["sync_full"] == 1


@pytest.mark.extended
@pytest.mark.parametrize(
    "options",
    [
        pytest.param({"save": "3600 1"}, marks=pytest.mark.extended("the same test with an AOF")),
        {"appendonly": "yes"},
    ],
    ids=["rdb", "aof"],
)
def test_shutdown_during_the_load_saves_the_complete_snapshot(
    start: StartPeer, options: dict[str, str]
) -> None:
    primary, replica = start_pair(start, **options)
    hold_load(primary, replica)
    # Any change of a setting reapplies `appendonly`.
    replica.client.config_set("timeout", 1_000)
    replica.restart()
    assert set(replica.client.keys()) == {f"{{k}}new:{n}" for n in range(KEY_COUNT)}


@pytest.mark.extended("test_shutdown_during_the_load_saves_the_complete_snapshot")
def test_crash_during_the_load_keeps_the_old_files(start: StartPeer) -> None:
    primary, replica = start_pair(start, save="3600 1")
    replica.client.save()
    hold_load(primary, replica)
    replica.kill()
    replica.restart()
    assert set(replica.client.keys()) == {f"{{k}}old:{n}" for n in range(KEY_COUNT)}
    assert not list(replica.folder.glob("temp-*"))


def test_snapshot_that_cannot_be_loaded_does_not_cost_the_old_data(start: StartPeer) -> None:
    primary, replica = start_pair(start, "valkey", databases="4")
    redis.Redis(port=primary.port, db=9).set("unloadable", 1)
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: "has stopped" in str(replica.info.get("master_link_problem")), "the link to give up")
    assert replica.client.exists(*(f"{{k}}old:{n}" for n in range(KEY_COUNT))) == KEY_COUNT


def limit_file_size(peer: Peer, size_bytes: int) -> None:
    resource.prlimit(peer.process.pid, resource.RLIMIT_FSIZE, (size_bytes, resource.RLIM_INFINITY))


def test_replica_without_disk_space_uses_the_spare_memory(start: StartPeer) -> None:
    primary, replica = start_pair(start)
    limit_file_size(replica, MIB)
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    assert "the full sync exceeds 'maxmemory'" in replica.process.log.read_text()


@pytest.fixture
def machine(tmp_path: Path) -> MachineMemory:
    return MachineMemory(tmp_path)


@pytest.fixture
def unlimited_replica(tmp_path: Path, machine: MachineMemory) -> Iterator[Peer]:
    command = machine.wrap([sys.executable, "-m", "pycluster", "node", "--save", ""])
    with start_program("pycluster", tmp_path / "replica", command) as process:
        yield Peer(process, redis.Redis(port=process.port, decode_responses=True), "ours", tmp_path, {})


def test_replica_without_disk_space_or_memory_keeps_its_data_and_retries(
    start: StartPeer, machine: MachineMemory, unlimited_replica: Peer
) -> None:
    primary, replica = start(), unlimited_replica
    write_keys(primary.client, "new")
    write_keys(replica.client, "old")
    machine.set_available(RESERVE_MIB + 5)
    limit_file_size(replica, MIB)
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: "File too large" in str(replica.info.get("master_link_problem")), "the error")
    assert replica.client.exists("{k}old:1")
    limit_file_size(replica, resource.RLIM_INFINITY)
    replica.wait_linked()
    assert (replica.client.exists("{k}new:1"), replica.info["master_syncs_to_disk"]) == (1, 1)


@pytest.mark.extended
def test_replica_is_promoted_with_the_whole_snapshot_if_its_primary_dies_during_the_load(
    tmp_path: Path,
) -> None:
    settings = {"repl-backlog-size": "16kb", "cluster-node-timeout": "20000"}
    with LocalCluster(nodes=2, directory=tmp_path / "cluster", maxmemory=LIMIT, settings=settings) as cluster:
        nodes = {node.role: node for node in cluster.status().nodes}
        primary, replica = (redis.Redis(port=nodes[role].port) for role in ("primary", "replica"))
        write_keys(primary, "old")
        assert primary.wait(1, 60_000) == 1
        replica.config_set("key-load-delay", HOLD_US)
        # A replica that exceeds its output limit needs a full sync.
        primary.config_set("client-output-buffer-limit", "replica 1mb 0 0")
        replica_pid = replica.info("server")["process_id"]
        with suspended(replica_pid, must_survive=True):
            write_keys(primary, "new", 3_000)
            while primary.info("replication")["connected_slaves"]:
                write_keys(primary, "new", 3_000)
        wait_until(lambda: replica.info("persistence")["loading"] == 1, "the snapshot's load")
        cluster.kill(nodes["primary"].port)
        wait_until(lambda: replica.info("replication")["role"] == "master", "the promotion")
        assert replica.dbsize() == KEY_COUNT + 3_000
        cluster.wait_serving()
        assert replica.set("{k}after", 1)
