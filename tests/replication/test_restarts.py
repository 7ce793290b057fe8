"""A restarted node resumes replication from the position in its files, and so do its replicas."""

from pathlib import Path

import pytest
import redis
from replication.servers import Peer, StartPeer, fill, run_writes, wait_acknowledged, wait_in_sync
from replication.test_partial_resync import sync_counts
from support.processes import suspended
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until

PERSISTENCE_OPTIONS = {"dump": {"save": "3600 1"}, "append-only file": {"appendonly": "yes", "save": ""}}
each_persistence = pytest.mark.parametrize("options", PERSISTENCE_OPTIONS.values(), ids=PERSISTENCE_OPTIONS)


def restart(peer: Peer, proxy: TcpProxy) -> None:
    """Restart the server behind the proxy."""
    # Another process may take the old port.
    proxy.target_port = 0
    peer.restart()
    proxy.target_port = peer.port


@pytest.mark.extended
@each_persistence
@pytest.mark.parametrize(
    ("primary_kind", "replica_kind"),
    [
        ("ours", "ours"),
        ("valkey", "ours"),
        pytest.param("ours", "valkey", marks=pytest.mark.extended("the same test with a pycluster replica")),
    ],
)
def test_restarted_replica_resumes_from_its_saved_position(
    start: StartPeer, options: dict[str, str], primary_kind: str, replica_kind: str
) -> None:
    # Valkey's AOF does not record the replication position.
    needs_full_resync = replica_kind == "valkey" and "appendonly" in options
    primary, replica = start(primary_kind), start(replica_kind, **options)
    fill(primary, 20)
    replica.replicate_from(primary.port)
    run_writes(primary)
    wait_in_sync(primary, replica)
    replica.options["replicaof"] = f"127.0.0.1 {primary.port}"
    for number in range(2):
        replica.process.stop()
        run_writes(primary)
        replica.restart()
        replica.wait_linked()
        run_writes(primary)
        wait_in_sync(primary, replica)
        assert sync_counts(primary) == ((number + 2, 0) if needs_full_resync else (1, number + 1))


@each_persistence
@pytest.mark.parametrize(
    "replica_kind",
    ["ours", pytest.param("valkey", marks=pytest.mark.extended("the same test with a pycluster replica"))],
)
def test_replicas_use_partial_resync_after_a_primary_restart(
    start: StartPeer, proxy: TcpProxy, options: dict[str, str], replica_kind: str
) -> None:
    primary, replica, chained = start(**options), start(replica_kind), start()
    fill(primary, 20)
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    chained.replicate_from(replica.port)
    for _ in range(2):
        run_writes(primary)
        old_id = primary.info["master_replid"]
        restart(primary, proxy)
        assert primary.info["master_replid2"] == old_id
        replica.wait_linked()
        run_writes(primary)
        wait_in_sync(primary, replica, chained)
        assert sync_counts(primary) == (0, 1)


def test_lagging_replica_catches_up_from_a_restarted_primarys_aof(start: StartPeer, proxy: TcpProxy) -> None:
    primary, replica = start(appendonly="yes"), start()
    fill(primary, 20)
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    wait_in_sync(primary, replica)
    proxy.target_port = 0
    proxy.close_connections()
    run_writes(primary)
    restart(primary, proxy)
    wait_in_sync(primary, replica)
    assert sync_counts(primary) == (0, 1)


def kill_once_written(peer: Peer) -> None:
    """Kill a server once its background threads have written all of its data to the AOF, if it has one."""
    fields = ("aof_buffer_length", "aof_rewrite_in_progress", "aof_rewrite_scheduled")
    wait_until(lambda: not any(map(peer.client.info("persistence").get, fields)), "the AOF to be written")
    peer.kill()


def truncate_aof_before(folder: Path, word: bytes) -> None:
    """Truncate the AOF before the last command that contains `word`, as a power loss would."""
    [path] = (folder / "appendonlydir").glob("*.incr.aof")
    content = path.read_bytes()
    path.write_bytes(content[: content.rindex(b"*3", 0, content.rindex(word))])


@each_persistence
def test_primary_that_lost_writes_forces_a_full_resync(
    start: StartPeer, proxy: TcpProxy, options: dict[str, str]
) -> None:
    primary, replica = start(**options), start()
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    fill(primary, 20)
    wait_in_sync(primary, replica)
    primary.restart()
    proxy.target_port = primary.port
    wait_in_sync(primary, replica)
    primary.client.save()
    primary.client.set("lost", "by the files")
    wait_in_sync(primary, replica)
    kill_once_written(primary)
    if "appendonly" in options:
        truncate_aof_before(primary.folder, b"lost")
    restart(primary, proxy)
    # Write as many bytes as the lost write had, so that the offsets match but the data differs.
    primary.client.set("else", "by the files")
    wait_in_sync(primary, replica)
    assert sync_counts(primary)[0] == 1


def test_aof_restores_the_replication_position_after_a_crash(start: StartPeer, proxy: TcpProxy) -> None:
    # A heartbeat or a GETACK just before the crash would reach the replica but not the AOF.
    primary, replica = start(appendonly="yes", repl_ping_replica_period="3600"), start(appendonly="yes")
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    fill(primary, 20)
    wait_in_sync(primary, replica)
    wait_acknowledged(primary, 1)
    kill_once_written(primary)
    restart(primary, proxy)
    run_writes(primary)
    wait_in_sync(primary, replica)
    replica.options["replicaof"] = f"127.0.0.1 {proxy.port}"
    kill_once_written(replica)
    run_writes(primary)
    replica.restart()
    replica.wait_linked()
    run_writes(primary)
    wait_in_sync(primary, replica)
    assert sync_counts(primary) == (0, 2)


@each_persistence
def test_crashed_primary_resumes_as_a_replica_in_the_selected_database(
    start: StartPeer, options: dict[str, str]
) -> None:
    # A heartbeat or a GETACK just before the crash would reach the AOF but not the replica.
    primary, promoted = start(repl_ping_replica_period="3600", **options), start()
    promoted.replicate_from(primary.port)
    primary.command("SELECT", 5)
    primary.client.set("before", "the snapshot")
    primary.client.save()
    primary.client.set("after", "the snapshot")
    wait_acknowledged(primary, 1)
    kill_once_written(primary)
    promoted.promote()
    primary.options["replicaof"] = f"127.0.0.1 {promoted.port}"
    primary.restart()
    primary.wait_linked()
    wait_in_sync(promoted, primary)
    assert list(primary.client.info("keyspace")) == ["db5"]
    assert sync_counts(promoted) == (0, 1)


def test_aof_extended_by_another_server_forces_a_full_resync(start: StartPeer, proxy: TcpProxy) -> None:
    primary, replica = start(appendonly="yes"), start()
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    fill(primary, 20)
    wait_in_sync(primary, replica)
    proxy.target_port = 0
    primary.process.stop()
    primary.kind = "valkey"
    primary.restart()
    primary.client.set("from", "another server")
    primary.process.stop()
    primary.kind = "ours"
    restart(primary, proxy)
    wait_in_sync(primary, replica)
    assert replica.client.get("from") == "another server"
    assert sync_counts(primary)[0] == 1


def test_replica_aof_keeps_the_selected_database_across_a_rewrite(start: StartPeer) -> None:
    primary, replica = start(), start(appendonly="yes")
    replica.replicate_from(primary.port)
    primary.command("SELECT", 5)
    primary.client.set("before", "the rewrite")
    wait_in_sync(primary, replica)

    def is_rewrite_done() -> bool:
        return not replica.client.info("persistence")["aof_rewrite_in_progress"]

    wait_until(is_rewrite_done, "the AOF rewrite after the full sync")
    replica.client.bgrewriteaof()
    wait_until(is_rewrite_done, "the rewrite")
    primary.client.set("behind", "the rewrite")
    wait_in_sync(primary, replica)
    kill_once_written(replica)
    replica.restart()
    assert replica.client.info("keyspace") == primary.client.info("keyspace")


def test_primary_waits_for_replicas_on_shutdown(start: StartPeer, proxy: TcpProxy) -> None:
    primary, replica = start(save="3600 1"), start()
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    for number in range(200):
        primary.client.set(f"k{number}", "x" * 100_000)
    restart(primary, proxy)
    wait_in_sync(primary, replica)
    assert sync_counts(primary) == (0, 1)


@pytest.mark.parametrize("replica_kind", ["ours", "valkey"])
def test_shutdown_waits_for_a_replica_that_has_not_acknowledged_its_full_sync(
    start: StartPeer, proxy: TcpProxy, replica_kind: str
) -> None:
    primary, replica = start(), start(replica_kind)
    proxy.target_port = primary.port
    with proxy.holding(b"\r\nACK\r\n"):
        replica.replicate_from(proxy.port)
        primary.client.set("behind", "the copy")
        primary.process.process.terminate()
        wait_until(
            lambda: "for replicas to catch up" in primary.process.log.read_text(), "the shutdown to start"
        )
    assert primary.process.process.wait(30) == 0
    assert replica.client.get("behind") == "the copy"


def test_shutdown_that_waits_for_a_replica_can_be_aborted(start: StartPeer) -> None:
    primary, replica = start(), start()
    replica.replicate_from(primary.port)
    with suspended(replica.process.pid):
        primary.client.set("not", "acknowledged")
        primary.process.process.terminate()
        wait_until(
            lambda: "for replicas to catch up" in primary.process.log.read_text(), "the shutdown to start"
        )
        primary.command("SHUTDOWN", "ABORT")
        assert primary.client.set("k", "v")
        with pytest.raises(redis.ResponseError, match="No shutdown in progress"):
            primary.command("SHUTDOWN", "ABORT")
    wait_in_sync(primary, replica)
