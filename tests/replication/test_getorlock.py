"""GETORLOCK is a read. It stores its lock only if the client's SET would succeed without waiting."""

from pathlib import Path
from typing import Any

import pytest
import redis
from differential.wire import Wire
from replication.servers import Peer, StartPeer, run, wait_in_sync
from support.waiting import wait_until

LONG_MS = 600_000


def _assert_only_reads(client: redis.Redis) -> None:
    assert run(client, "GETORLOCK", "there", "lock", LONG_MS) == "value"
    assert run(client, "GETORLOCK", "missing", "lock", LONG_MS) is None
    assert not client.exists("missing")


@pytest.fixture
def node(start: StartPeer) -> Peer:
    """A node with one key."""
    node = start()
    node.client.set("there", "value")
    return node


@pytest.mark.parametrize("replica_kind", ["ours", "valkey"])
def test_first_miss_takes_the_lock_and_is_replicated_as_set(
    node: Peer, start: StartPeer, replica_kind: str
) -> None:
    replica = start(replica_kind)
    replica.replicate_from(node.port)
    assert node.command("GETORLOCK", "k", "first", LONG_MS) == 1
    assert node.command("GETORLOCK", "k", "second", 1) == "first"
    assert 0 < node.client.pttl("k") <= LONG_MS
    wait_in_sync(node, replica)
    assert replica.command("PEXPIRETIME", "k") == node.command("PEXPIRETIME", "k")
    assert "cmdstat_getorlock" not in replica.client.info("commandstats")


def test_expired_key_counts_as_a_miss(node: Peer) -> None:
    node.command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    assert node.command("GETORLOCK", "k", "first", 1) == 1
    wait_until(lambda: node.command("GETORLOCK", "k", "second", LONG_MS) == 1, "the first lock to expire")
    assert node.client.get("k") == "second"


def test_hit_behaves_like_a_plain_read(node: Peer) -> None:
    def counts() -> list[Any]:
        info = node.client.info()
        return [info[name] for name in ("keyspace_hits", "keyspace_misses", "rdb_changes_since_last_save")]

    hits, misses, changes = counts()
    with Wire(node.port, resp=3) as wire:
        wire.call(b"CLIENT", b"TRACKING", b"ON")
        assert wire.call(b"GETORLOCK", b"there", b"lock", b"5").text == b"value"
        assert counts() == [hits + 1, misses, changes]
        assert node.command("GETORLOCK", "k", "lock", LONG_MS) == 1
        assert counts() == [hits + 1, misses + 1, changes + 1]
        node.client.set("there", "other")
        assert wire.frames(1)[0].items[1].items[0].text == b"there"


@pytest.mark.parametrize(
    "command",
    [
        "CLIENT PAUSE 600000 WRITE",
        "CONFIG SET maxmemory-policy noeviction maxmemory 1",
        "CONFIG SET min-replicas-to-write 1",
        "CONFIG SET consistency acknowledged",
        "CONFIG SET appendfsync always appendonly yes",
        "REPLICAOF 127.0.0.1 {other}",
    ],
)
def test_miss_takes_no_lock_when_a_write_would_block_or_fail(
    node: Peer, start: StartPeer, command: str
) -> None:
    if "{other}" in command:
        other = start()
        other.client.set("there", "value")
        node.replicate_from(other.port)
    else:
        node.command(*command.split())
    errors = node.client.info("errorstats")
    _assert_only_reads(node.client)
    assert node.client.info("errorstats") == errors
    node.command("CLIENT", "UNPAUSE")


def test_miss_takes_no_lock_after_a_failed_save(node: Peer) -> None:
    folder = str(node.client.config_get("dir")["dir"])
    node.command("CONFIG", "SET", "save", "3600 1")
    (Path(folder) / "dump.rdb").mkdir()  # makes the save fail
    node.command("BGSAVE")
    wait_until(lambda: node.client.info()["rdb_last_bgsave_status"] == "err", "the save to fail")
    _assert_only_reads(node.client)
    node.command("CONFIG", "SET", "save", "")


@pytest.mark.parametrize("rules", ["~* +@read", "%R~* +@all", "~* +@all -set", "~* +@read (~other +set)"])
def test_getorlock_acts_as_get_without_set_permission(node: Peer, rules: str) -> None:
    node.command("ACL", "SETUSER", "ada", "on", ">secret", *rules.split())
    with redis.Redis(port=node.port, username="ada", password="secret", decode_responses=True) as client:
        client.exists("there")
        node.command("ACL", "LOG", "RESET")
        _assert_only_reads(client)
    assert not node.client.acl_log()


def test_user_with_set_permission_from_a_selector_gets_the_lock(node: Peer) -> None:
    node.command("ACL", "SETUSER", "ada", "on", ">secret", "%R~*", "+@read", "(%W~k +set)")
    with redis.Redis(port=node.port, username="ada", password="secret") as client:
        assert run(client, "GETORLOCK", "k", "lock", LONG_MS) == 1


@pytest.mark.parametrize(
    ("args", "error"),
    [
        (("GETORLOCK", "k", "lock"), "wrong number of arguments"),
        (("GETORLOCK", "k", "lock", "soon"), "not an integer"),
        (("GETORLOCK", "k", "lock", 0), "invalid expire time"),
        (("GETORLOCK", "k", "lock", 2**63 - 1), "invalid expire time"),
        (("GETORLOCK", "list", "lock", 5), "WRONGTYPE"),
        (("EVAL", "return redis.call('GETORLOCK', 'k', 'lock', 5000)", 0), "not allowed from script"),
    ],
)
def test_rejected_call_stores_nothing(node: Peer, args: tuple[str | int, ...], error: str) -> None:
    node.client.rpush("list", "a")
    with pytest.raises(redis.ResponseError, match=error):
        node.command(*args)
    assert not node.client.exists("k")


def test_getorlock_has_the_acl_categories_of_get(node: Peer) -> None:
    categories = {name: node.client.acl_cat(str(name)) for name in node.client.acl_cat()}
    assert {name for name, commands in categories.items() if "getorlock" in commands} == {
        "read",
        "string",
        "fast",
    }


def test_getorlock_is_not_allowed_in_a_transaction(node: Peer) -> None:
    with Wire(node.port) as wire:
        wire.call(b"MULTI")
        assert b"not allowed inside a transaction" in wire.call(b"GETORLOCK", b"k", b"lock", b"5000").raw
