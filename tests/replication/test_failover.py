"""FAILOVER swaps the roles of a primary and a replica, with pycluster or Valkey on either side."""

import threading
from contextlib import suppress

import pytest
import redis
from replication.servers import Peer, StartPeer, fill, wait_acknowledged, wait_in_sync
from replication.test_partial_resync import sync_counts
from support.processes import suspended
from support.waiting import wait_until


def wait_for_failover_end(peer: Peer) -> None:
    wait_until(lambda: peer.info["master_failover_state"] == "no-failover", "the failover to finish")


@pytest.mark.parametrize(
    ("primary_kind", "replica_kind"),
    [
        ("ours", "ours"),
        ("valkey", "ours"),
        pytest.param("ours", "valkey", marks=pytest.mark.extended("the same test with a pycluster replica")),
    ],
)
def test_failover_loses_no_writes(start: StartPeer, primary_kind: str, replica_kind: str) -> None:
    primary, replica, other = start(primary_kind), start(replica_kind), start()
    fill(primary, 20)
    for each in (replica, other):
        each.replicate_from(primary.port)
    wait_in_sync(primary, replica, other)
    written = 0

    def write() -> None:
        nonlocal written
        with suppress(redis.RedisError), redis.Redis(port=primary.port) as client:
            while client.incr("counter"):
                written += 1

    writer = threading.Thread(target=write)
    writer.start()
    wait_until(lambda: written > 100, "writes")
    primary.command("FAILOVER", "TO", "127.0.0.1", replica.port, "TIMEOUT", 20_000)
    writer.join()
    wait_for_failover_end(primary)
    other.replicate_from(replica.port)
    wait_in_sync(replica, primary, other)
    assert (primary.info["role"], replica.info["role"]) == ("slave", "master")
    assert int(replica.client.get("counter") or 0) == written
    assert sync_counts(replica) == (0, 2)


def test_failover_validates_arguments_and_ends_on_timeout_or_abort(start: StartPeer) -> None:
    primary, replica = start(), start()
    for args, error in [
        ((), "requires connected replicas"),
        (("ABORT",), "No failover in progress"),
        (("NOW",), "syntax error"),
        (("TIMEOUT", 0), "must be greater than 0"),
    ]:
        with pytest.raises(redis.ResponseError, match=error):
            primary.command("FAILOVER", *args)
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    with pytest.raises(redis.ResponseError, match="is not a replica"):
        primary.command("FAILOVER", "TO", "127.0.0.1", 1)
    with pytest.raises(redis.ResponseError, match="requires both"):
        primary.command("FAILOVER", "FORCE")
    with pytest.raises(redis.ResponseError, match="not valid when server is a replica"):
        replica.command("FAILOVER")
    with suspended(replica.process.pid):
        primary.command("FAILOVER", "TIMEOUT", 100)
        wait_for_failover_end(primary)
        primary.command("FAILOVER")
        assert primary.info["master_failover_state"] == "waiting-for-sync"
        with pytest.raises(redis.ResponseError, match="not allowed while failing over"):
            primary.command("REPLICAOF", "NO", "ONE")
        primary.command("FAILOVER", "ABORT")
        assert primary.client.set("k", "v")
    wait_in_sync(primary, replica)
    assert sync_counts(primary) == (1, 0)


def test_forced_failover_waits_for_a_paused_replica(start: StartPeer) -> None:
    primary, replica = start(), start()
    replica.replicate_from(primary.port)
    wait_in_sync(primary, replica)
    with suspended(replica.process.pid):
        primary.client.set("never", "acknowledged")
        primary.command("FAILOVER", "TO", "127.0.0.1", replica.port, "TIMEOUT", 100, "FORCE")
        in_progress = "failover-in-progress"
        wait_until(lambda: primary.info["master_failover_state"] == in_progress, "the failover")
        assert primary.info["role"] == "slave"
    wait_for_failover_end(primary)
    wait_in_sync(replica, primary)
    assert replica.info["role"] == "master"


def test_failover_waits_until_the_replica_has_built_its_search_indexes(start: StartPeer) -> None:
    primary, replica = start(search_timeout="0"), start(search_timeout="0")
    replica.replicate_from(primary.port)
    # The replica's backfill takes far longer than the failover's handshake.
    script = """
        for n = 1, 3000 do
            local vector = ''
            for _ = 1, 16 do vector = vector .. struct.pack('f', math.random()) end
            redis.call('HSET', 'doc:' .. n, 'v', vector)
        end
    """
    primary.client.eval(script, 0)
    wait_acknowledged(primary, 1)
    create = "FT.CREATE idx SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 16 DISTANCE_METRIC L2"
    with primary.client.pipeline(transaction=False) as pipe:
        pipe.execute_command(*create.split()).execute_command("FAILOVER").execute()
    wait_until(lambda: replica.info["role"] == "master", "the promotion")
    assert replica.client.info("modules")["search_indexes_backfilling"] == 0
