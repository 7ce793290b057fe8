"""Hash field expiry reaches replicas that use different encodings for it."""

import pytest
from replication.servers import Peer, StartPeer
from support.waiting import wait_until

FAR_FUTURE_MS = 4_000_000_000_123
"""A Unix time far in the future."""


def _expiry_times(peer: Peer, key: str, *fields: str) -> object:
    return peer.command("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)


@pytest.mark.parametrize("kind", ["redis 8.8", "valkey", "ours"])
def test_hash_field_expiry_is_replicated(start: StartPeer, kind: str) -> None:
    primary, replica = start(), start(kind)
    fields = [f"f{number}" for number in range(600)]
    for key, count in (("small", 3), ("large", 600)):
        primary.client.hset(key, mapping=dict.fromkeys(fields[:count], "v" * 30))
        primary.command("HPEXPIREAT", key, FAR_FUTURE_MS, "FIELDS", 1, "f0")
        primary.command("HPEXPIREAT", key, FAR_FUTURE_MS + 70_000, "FIELDS", 1, "f1")
    primary.client.sadd("set", "a", "b")
    replica.replicate_from(primary.port)
    primary.command("HPEXPIREAT", "small", FAR_FUTURE_MS, "FIELDS", 1, "f2")
    primary.command("HPERSIST", "small", "FIELDS", 1, "f0")
    primary.command("HSETEX", "small", "PXAT", FAR_FUTURE_MS, "FIELDS", 1, "new", "v")
    # Compare the contents directly, because Redis's digests include the expiry times.
    wait_until(lambda: replica.client.hexists("small", "new"), "the last command")
    for key in ("small", "large"):
        assert replica.client.hgetall(key) == primary.client.hgetall(key)
    assert replica.client.smembers("set") == {"a", "b"}
    assert _expiry_times(replica, "small", "f0", "f1", "f2", "new") == [
        -1,
        FAR_FUTURE_MS + 70_000,
        FAR_FUTURE_MS,
        FAR_FUTURE_MS,
    ]
    assert _expiry_times(replica, "large", "f0", "f1", "f2") == [FAR_FUTURE_MS, FAR_FUTURE_MS + 70_000, -1]
    assert primary.client.info("stats")["sync_full"] == 1


def test_concurrent_redis_and_valkey_replicas_get_compatible_snapshots(start: StartPeer) -> None:
    primary, replicas = start(), [start("redis 8.8"), start("valkey")]
    primary.client.hset("h", "f", "v")
    primary.command("HPEXPIREAT", "h", FAR_FUTURE_MS, "FIELDS", 1, "f")
    primary.command("CONFIG", "SET", "repl-diskless-sync-delay", 3_600, "repl-diskless-sync-max-replicas", 2)
    for replica in replicas:
        replica.command("REPLICAOF", "127.0.0.1", primary.port)
    wait_until(lambda: primary.info["connected_slaves"] == 2, "both")
    primary.command("CONFIG", "SET", "repl-diskless-sync-delay", 0)
    for replica in replicas:
        replica.wait_linked()
        assert _expiry_times(replica, "h", "f") == [FAR_FUTURE_MS]
    assert primary.client.info("stats")["sync_full"] == 2
