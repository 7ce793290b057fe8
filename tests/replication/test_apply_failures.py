"""Replication between servers with different features never loses data silently."""

from pathlib import Path

import pytest
import redis
from replication.servers import Peer, StartPeer, fill, wait_in_sync
from support.waiting import wait_until


def _stats(peer: Peer, name: str) -> int:
    return int(peer.client.info("stats")[name])


def _log_text(peer: Peer) -> str:
    return "".join(path.read_text() for path in Path(peer.folder).rglob("*.log"))


def _add_array(primary: Peer) -> None:
    primary.command("ARSET", "array", 1, "element")


def test_unsupported_replicated_command_triggers_a_full_resync(start: StartPeer) -> None:
    primary, replica = start("redis 8.8"), start()
    replica.replicate_from(primary.port)
    with primary.client.pipeline(transaction=True) as pipe:
        pipe.incr("counter")
        pipe.execute_command("ARSET", "array", 1, "element")
        pipe.delete("array")
        pipe.execute()
    wait_until(lambda: _stats(primary, "sync_full") == 2, "the second full sync")
    replica.wait_linked()
    wait_in_sync(primary, replica)
    assert replica.client.get("counter") == "1"
    assert _stats(replica, "unexpected_error_replies") == 1
    assert replica.info["master_commands_not_run"] == 1
    assert "ARSET on key array can't be run: pycluster has no arrays" in _log_text(replica)


def test_replication_stops_when_a_full_resync_does_not_help(start: StartPeer) -> None:
    primary, replica = start("redis 8.8"), start()
    replica.replicate_from(primary.port)
    primary.client.set("before", "1")
    _add_array(primary)
    wait_until(lambda: "has stopped" in str(replica.info.get("master_link_problem")), "replication to stop")
    assert (replica.info["master_link_status"], replica.client.get("before")) == ("down", "1")
    syncs = _stats(primary, "sync_full")
    assert syncs <= 3
    primary.client.delete("array")
    assert replica.command("REPLICAOF", "127.0.0.1", primary.port) == "OK"
    replica.wait_linked()
    wait_in_sync(primary, replica)
    # The replica requested no full sync while replication was stopped.
    assert _stats(primary, "sync_full") == syncs + 1


@pytest.mark.parametrize("kind", ["valkey", "redis"])
def test_replicas_without_redis_8_commands_stay_in_sync(start: StartPeer, kind: str) -> None:
    primary, replica, ours = start(), start(kind), start()
    fill(primary, 20)
    ours.replicate_from(primary.port)
    # A chained replica receives the stream that the middle server got from its own primary.
    replica.replicate_from(ours.port)
    client = primary.client
    for number in range(30):
        primary.command("XADD", "jobs", "IDMP", "worker", "i" * number + "1", "*", "n", number)
    primary.command("XCFGSET", "jobs", "IDMP-MAXSIZE", 50)
    client.set("a", "abc")
    client.set("b", "Bb")
    for operation in ("DIFF", "DIFF1", "ANDOR", "ONE"):
        primary.command("BITOP", operation, f"bits {operation}", "a", "b")
    client.zadd("z", {"one": 1, "two": 2})
    primary.command("ZUNIONSTORE", "counted", 2, "z", "z", "AGGREGATE", "COUNT")
    client.set("last", "1")
    wait_in_sync(primary, ours, replica)
    assert (replica.client.xlen("jobs"), replica.client.zscore("counted", "one")) == (30, 2)
    assert _stats(replica, "unexpected_error_replies") == 0
    # XCFGSET cleared the producers' idempotency records on both servers.
    entry_id = primary.command("XADD", "jobs", "IDMP", "worker", "1", "*", "n", 0)
    wait_in_sync(primary, ours)
    ours.promote()
    assert ours.command("XADD", "jobs", "IDMP", "worker", "1", "*", "n", 0) == entry_id


def test_replica_stops_if_it_lacks_a_replicated_database(start: StartPeer) -> None:
    primary, replica, few = start(databases="65536"), start("valkey", databases="65536"), start()
    replica.replicate_from(primary.port)
    few.replicate_from(primary.port)
    with redis.Redis(port=primary.port, db=65_535) as client:
        client.set("k", "v")
        client.move("k", 20_000)
    wait_in_sync(primary, replica)
    assert replica.client.info("keyspace")["db20000"]["keys"] == 1
    wait_until(lambda: "has stopped" in str(few.info.get("master_link_problem")), "replication to stop")
    # The write was not applied to a different database.
    assert few.client.info("keyspace") == {}
    assert "only 16 databases are configured" in _log_text(few)


def test_snapshot_load_failure_on_a_replica_triggers_backoff(start: StartPeer) -> None:
    primary, replica = start(), start("redis")
    primary.client.hset("h", "f", "v")
    primary.command("HEXPIRE", "h", 1_000, "FIELDS", 1, "f")
    replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: _stats(primary, "sync_full") >= 4, "the fourth full sync")
    warning = f"replica 127.0.0.1:{replica.port} disconnected 2 times in a row before completing a full sync"
    wait_until(lambda: warning in _log_text(primary), "the warning in the log")
    assert (_log_text(primary).count("in a row"), "hash field expiry" in _log_text(primary)) == (1, True)
    primary.command("HPERSIST", "h", "FIELDS", 1, "f")
    replica.wait_linked()
    wait_in_sync(primary, replica)
    # Without the backoff there would be hundreds of full syncs.
    assert _stats(primary, "sync_full") < 10
