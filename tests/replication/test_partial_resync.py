"""A reconnecting replica uses a partial resync whenever possible."""

import pytest
from replication.servers import Peer, StartPeer, fill, run_writes, wait_acknowledged, wait_in_sync
from support.processes import suspended
from support.tcp_proxy import TcpProxy
from support.waiting import wait_until


def sync_counts(peer: Peer) -> tuple[int, int]:
    """Return the number of full and partial resyncs that a server has served."""
    stats = peer.client.info("stats")
    return stats["sync_full"], stats["sync_partial_ok"]


@pytest.mark.parametrize(
    ("primary_kind", "replica_kind"), [("ours", "ours"), ("ours", "valkey"), ("valkey", "ours")]
)
def test_brief_disconnect_uses_partial_resync(
    start: StartPeer, proxy: TcpProxy, primary_kind: str, replica_kind: str
) -> None:
    primary, replica = start(primary_kind), start(replica_kind)
    fill(primary, 20)
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    wait_in_sync(primary, replica)
    for number in range(3):
        proxy.target_port = 0
        proxy.close_connections()
        wait_until(lambda: not replica.is_linked, "the replica to detect the disconnect")
        run_writes(primary)
        proxy.target_port = primary.port
        replica.wait_linked()
        run_writes(primary, rounds=1)
        wait_in_sync(primary, replica)
        assert sync_counts(primary) == (1, number + 1)


def test_disconnect_inside_a_transaction_keeps_it_atomic(start: StartPeer, proxy: TcpProxy) -> None:
    primary, replica = start(), start()
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    wait_in_sync(primary, replica)
    for extra in range(0, 200, 17):
        proxy.target_port = 0
        proxy.cut("reply", 40 + extra)
        with primary.client.pipeline(transaction=True) as pipe:
            for key in "abcd":
                pipe.incr(key)
            pipe.execute()
        values = set(replica.client.mget("a", "b", "c", "d"))
        assert len(values) == 1
        proxy.target_port = primary.port
        wait_in_sync(primary, replica)
    assert sync_counts(primary)[0] == 1


def test_backlog_overrun_forces_full_resync(start: StartPeer, proxy: TcpProxy) -> None:
    primary, replica = start(repl_backlog_size="16kb"), start()
    proxy.target_port = primary.port
    replica.replicate_from(proxy.port)
    wait_in_sync(primary, replica)
    proxy.target_port = 0
    proxy.close_connections()
    for number in range(100):
        primary.client.set(f"k{number}", "x" * 3_000)
    proxy.target_port = primary.port
    replica.wait_linked()
    wait_in_sync(primary, replica)
    assert sync_counts(primary) == (2, 0)


def test_other_servers_use_partial_resync_after_a_promotion(start: StartPeer) -> None:
    # A heartbeat, a GETACK or an expiry after the promotion would make the old primary diverge.
    primary, promoted, other = start(repl_ping_replica_period="3600"), start(), start()
    fill(primary, 20)
    for replica in (promoted, other):
        replica.replicate_from(primary.port)
    run_writes(primary)
    for db in (3, 0):
        primary.command("SELECT", db)
        primary.client.delete("soon")
    wait_in_sync(primary, promoted, other)
    wait_acknowledged(primary, 2)
    old_id = primary.info["master_replid"]
    promoted.promote()
    other.replicate_from(promoted.port)
    primary.replicate_from(promoted.port)
    run_writes(promoted)
    wait_in_sync(promoted, other, primary)
    assert sync_counts(promoted) == (0, 2)
    assert promoted.info["master_replid2"] == old_id
    assert other.info["master_replid"] == promoted.info["master_replid"]


def test_lagging_replica_keeps_the_old_replication_id_until_the_promotion_offset(
    start: StartPeer, proxy: TcpProxy
) -> None:
    """With the new id and its old data version, it would rank below replicas that have less data."""
    primary, promoted = start(repl_ping_replica_period="3600"), start()
    proxy.target_port = primary.port
    lagging = start(replicaof=f"127.0.0.1 {proxy.port}", appendonly="yes", appendfsync="always")
    promoted.replicate_from(primary.port)
    lagging.wait_linked()
    wait_in_sync(primary, promoted, lagging)
    wait_until(lambda: not lagging.client.info()["aof_rewrite_in_progress"], "the AOF rewrite to end")
    proxy.target_port = 0
    proxy.close_connections()
    for number in range(100):
        primary.client.set(f"k{number}", "x" * 1_000)
    wait_in_sync(primary, promoted)
    promoted.promote()
    run_writes(promoted)
    proxy.cut("reply", 50_000, is_silent=True)
    proxy.target_port = promoted.port
    wait_until(lambda: lagging.client.exists("k40") == 1, "the replica to receive some missing writes")
    assert lagging.info["master_replid"] == primary.info["master_replid"]
    proxy.close_connections()
    wait_in_sync(promoted, lagging)
    for field in ("master_replid", "master_replid2", "second_repl_offset"):
        assert lagging.info[field] == promoted.info[field]
    # Its AOF must have the new id too, because the old id does not extend this far.
    lagging.kill()
    lagging.restart()
    lagging.wait_linked()
    wait_in_sync(promoted, lagging)
    assert sync_counts(promoted)[0] == 0


def test_diverged_primary_gets_a_full_resync_when_demoted(start: StartPeer) -> None:
    primary, promoted = start(), start()
    promoted.replicate_from(primary.port)
    run_writes(primary)
    wait_in_sync(primary, promoted)
    promoted.promote()
    primary.client.set("lost", "write")
    primary.client.set("lost", "again")
    primary.replicate_from(promoted.port)
    wait_in_sync(promoted, primary)
    assert sync_counts(promoted) == (1, 0)
    assert not primary.client.exists("lost")


def test_chained_replica_uses_partial_resync_after_its_primary_is_promoted(start: StartPeer) -> None:
    first, second, third = start(), start(), start()
    fill(first, 10)
    second.replicate_from(first.port)
    third.replicate_from(second.port)
    wait_in_sync(first, second, third)
    second.promote()
    run_writes(second)
    wait_in_sync(second, third)
    assert sync_counts(second) == (1, 1)


def test_full_resync_propagates_to_chained_replicas(start: StartPeer) -> None:
    first, other, second, third = start(), start(), start(), start()
    fill(first, 10)
    fill(other, 30)
    second.replicate_from(first.port)
    third.replicate_from(second.port)
    wait_in_sync(first, second, third)
    second.replicate_from(other.port)
    run_writes(other)
    wait_in_sync(other, second, third)


def test_primary_crash_during_full_sync_leaves_no_partial_data(start: StartPeer) -> None:
    old, primary, replica = start(), start(), start()
    fill(old, 10)
    replica.replicate_from(old.port)
    wait_in_sync(old, replica)
    primary.command("DEBUG", "POPULATE", 200_000, "key", 500)
    # Slow down the snapshot, so that the sync cannot finish between two polls.
    primary.client.config_set("rdb-key-save-delay", 300)
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: replica.info.get("master_sync_read_bytes", 0) > 10_000, "a part of the snapshot")
    primary.kill()
    wait_until(lambda: replica.info["master_sync_in_progress"] == 0, "the sync to end")
    assert not replica.is_linked
    size = replica.client.dbsize()
    assert size in (old.client.dbsize(), 200_000)


@pytest.mark.extended("test_primary_crash_during_full_sync_leaves_no_partial_data")
def test_replica_that_crashes_during_full_sync_is_dropped(start: StartPeer) -> None:
    primary, replica, other = start(), start(), start()
    primary.command("DEBUG", "POPULATE", 200_000, "key", 500)
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: primary.info["connected_slaves"] == 1, "the sync to start")
    replica.kill()
    wait_until(lambda: primary.info["connected_slaves"] == 0, "the replica to be dropped")
    other.replicate_from(primary.port)
    # `wait_in_sync` would take seconds to compare this many keys one by one.
    assert other.command("DEBUG", "DIGEST") == primary.command("DEBUG", "DIGEST")


def test_paused_replica_is_disconnected_at_its_buffer_limit_and_resyncs(start: StartPeer) -> None:
    primary = start(client_output_buffer_limit="replica 4mb 0 0", repl_backlog_size="1mb")
    replica = start()
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    with suspended(replica.process.pid):
        number = 0
        while primary.info["connected_slaves"]:
            primary.client.set(f"k{number % 10}", "x" * 500_000)
            number += 1
            assert number < 1_000
    replica.wait_linked()
    wait_in_sync(primary, replica)


def test_snapshot_may_exceed_the_replica_output_buffer_limit(start: StartPeer) -> None:
    primary, replica = start(client_output_buffer_limit="replica 1mb 0 0"), start()
    primary.command("DEBUG", "POPULATE", 100, "key", 500_000)
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    assert primary.client.info("stats")["client_output_buffer_limit_disconnections"] == 0


def test_command_above_the_output_buffer_limit_replicates_without_a_resync(
    start: StartPeer,
) -> None:
    primary, replica = start(client_output_buffer_limit="replica 1mb 0 0", repl_backlog_size="16kb"), start()
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    # Only the largest unsent command is exempt from the limit, so the replica must receive each in turn.
    primary.client.set("large", "x" * 8_000_000)
    wait_in_sync(primary, replica)
    primary.client.mset({f"k{number}": "x" * 400_000 for number in range(10)})
    wait_in_sync(primary, replica)
    with primary.client.pipeline(transaction=True) as pipe:
        for number in range(10):
            pipe.append(f"k{number}", "x" * 400_000)
        pipe.execute()
    wait_in_sync(primary, replica)
    assert sync_counts(primary) == (1, 0)
