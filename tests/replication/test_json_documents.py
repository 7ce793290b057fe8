"""JSON documents are loaded from the files of other servers, and are replicated."""

import subprocess
import sys
from pathlib import Path
from typing import Any

import pytest
from replication.servers import Peer, StartPeer, wait_in_sync
from replication.test_partial_resync import sync_counts
from support.module_dumps import dump_of_version, dump_with_json
from support.waiting import wait_until

from pycluster.node.replication.handshake import encode_command

NESTED = '{"child":{"child":{}}}'
AMBIGUOUS_WRITES = [
    ("JSON.SET", "emptied", "$", '{"a":1}'),
    ("JSON.DEL", "emptied", "$.a"),
    ("JSON.SET", "nested", "$", NESTED),
    ("JSON.MERGE", "nested", "$..child", '{"x":1}'),
]
"""Commands with different effects in release 0.4.0 and in Redis 8."""
OLD_RESULTS = ["{}", '{"child":{"child":{},"x":1}}']
RESULTS = [None, '{"child":{"child":{"x":1},"x":1}}']


def results(peer: Peer) -> object:
    wait_until(lambda: not peer.client.info("persistence")["loading"], "loading to finish")
    return peer.command("JSON.MGET", "emptied", "nested", ".")


def test_documents_from_a_redis_dump_are_loaded_and_replicated(start: StartPeer, tmp_path: Path) -> None:
    data = tmp_path / "data"
    data.mkdir()
    (data / "dump.rdb").write_bytes(dump_with_json())
    primary, replica = start(dir=str(data)), start()
    wait_until(lambda: not primary.client.info("persistence")["loading"], "loading to finish")
    assert primary.command("JSON.MGET", "text", "cbor", ".") == ['{"a":[1,true]}'] * 2

    replica.replicate_from(primary.port)
    replica.wait_linked()
    primary.command("JSON.ARRAPPEND", "cbor", "$.a", "0.5")
    primary.command("JSON.MERGE", "text", "$", '{"b":null,"c":"x"}')
    wait_in_sync(primary, replica)
    assert replica.command("JSON.MGET", "text", "cbor", ".") == [
        '{"a":[1,true],"c":"x"}',
        '{"a":[1,true,0.5]}',
    ]


def write_aof(folder: Path, version: str, commands: list[Any], *, is_pycluster: bool) -> dict[str, str]:
    """Write an AOF that release 0.4.0 or another server has used last. Return the options that load it."""
    files = folder / "data" / "appendonlydir"
    files.mkdir(parents=True)
    (files / "base.rdb").write_bytes(dump_of_version(version))
    (files / "incr.aof").write_bytes(b"".join(map(encode_command, commands)))
    canary = "file appendonly.aof.tripwire seq 1 type h\n" if is_pycluster else ""
    manifest = f"file base.rdb seq 1 type b\n{canary}file incr.aof seq 1 type i\n"
    (files / "appendonly.aof.manifest").write_text(manifest)
    return {"dir": str(files.parent), "appendonly": "yes", "appendfsync": "always", "save": ""}


def test_aof_of_redis_8_keeps_its_meaning_after_this_release_has_extended_it(
    start: StartPeer, tmp_path: Path
) -> None:
    node = start(**write_aof(tmp_path, "8.2.1", AMBIGUOUS_WRITES, is_pycluster=False))
    assert results(node) == RESULTS
    node.command("SET", "later", "x")
    node.kill()
    node.restart()
    assert results(node) == RESULTS


@pytest.mark.extended
@pytest.mark.parametrize(
    ("version", "commands"),
    [
        ("7.4.0", AMBIGUOUS_WRITES[:2]),
        ("7.2.4", AMBIGUOUS_WRITES[2:]),
        ("8.12.0", [("CMS.INITBYDIM", "hits", "9", "2"), ("CMS.INCRBY", "hits", "a", str(2**32))]),
    ],
)
def test_ambiguous_command_in_the_aof_of_another_server_is_rejected(
    tmp_path: Path, version: str, commands: list[Any]
) -> None:
    folder = write_aof(tmp_path, version, commands, is_pycluster=False)["dir"]
    argv = [sys.executable, "-m", "pycluster.supervisor", "node", "--port", "0", "--appendonly", "yes"]
    stderr = subprocess.run(argv, cwd=folder, capture_output=True, text=True, check=False, timeout=60).stderr
    assert f"{commands[1][0]} on key {commands[1][1]}" in stderr
    assert "run BGREWRITEAOF" in stderr


@pytest.mark.parametrize("version", ["7.2.4", "8.2.1"], ids=["own base", "base of Redis 8"])
def test_aof_of_an_older_release_keeps_its_meaning_and_so_do_later_writes(
    start: StartPeer, tmp_path: Path, version: str
) -> None:
    refilled = [("JSON.SET", "k", "$", '{"a":1}'), ("JSON.DEL", "k", "$.a"), ("JSON.SET", "k", "$.b", "2")]
    node = start(**write_aof(tmp_path, version, AMBIGUOUS_WRITES + refilled, is_pycluster=True))
    assert results(node) == OLD_RESULTS

    node.command("PEXPIREAT", "nested", 4_102_444_800_000)
    for args in AMBIGUOUS_WRITES:
        node.command(*args)
    assert results(node) == RESULTS
    node.kill()
    node.restart()
    assert results(node) == RESULTS
    assert node.command("JSON.MGET", "k", ".") == ['{"b":2}']
    assert node.command("PEXPIRETIME", "nested") == 4_102_444_800_000


@pytest.mark.parametrize("has_preamble", ["yes", "no"])
def test_commands_of_redis_8_keep_their_meaning_on_chained_replicas_and_in_the_aof(
    start: StartPeer, has_preamble: str
) -> None:
    primary, chained = start("redis 8.8"), start()
    replica = start(appendonly="yes", appendfsync="always", aof_use_rdb_preamble=has_preamble, save="")
    replica.replicate_from(primary.port)
    chained.replicate_from(replica.port)
    fields = ("aof_rewrite_in_progress", "aof_rewrite_scheduled")
    wait_until(lambda: not any(map(replica.client.info("persistence").get, fields)), "the AOF's base file")
    for args in AMBIGUOUS_WRITES:
        primary.command("DEBUG", "REPLICATE", *args)
    primary.command("SET", "last", "x")
    wait_until(lambda: chained.client.exists("last") == 1, "the last write")
    assert results(replica) == results(chained) == RESULTS

    replica.promote()
    # The reply waits for the fsync, which includes the earlier commands.
    replica.command("DEL", "last")
    replica.kill()
    replica.restart()
    assert results(replica) == RESULTS


def test_primary_that_records_the_same_version_is_not_mistaken_for_an_older_release(start: StartPeer) -> None:
    primary, replica = start("valkey"), start()
    replica.replicate_from(primary.port)
    replica.wait_linked()
    for args in AMBIGUOUS_WRITES:
        primary.command("DEBUG", "REPLICATE", *args)
    primary.command("SET", "last", "x")
    wait_until(lambda: replica.client.exists("last") == 1, "the last write")
    assert results(replica) == [OLD_RESULTS[0], RESULTS[1]]


def test_replica_that_resumes_from_another_server_needs_a_full_sync_for_an_ambiguous_command(
    start: StartPeer,
) -> None:
    node, redis_8 = start(), start("redis 8.8")
    redis_8.replicate_from(node.port)
    # FAILOVER freezes the stream. With REPLICAOF, a heartbeat that Redis misses would force a full sync.
    node.command("FAILOVER")
    node.wait_linked()
    assert sync_counts(redis_8) == (0, 1)

    for args in AMBIGUOUS_WRITES[:2]:
        redis_8.command("DEBUG", "REPLICATE", *args)
    wait_until(lambda: sync_counts(redis_8) == (1, 1) and node.is_linked, "the full sync")
    assert results(node) == [None, None]

    for args in AMBIGUOUS_WRITES:
        redis_8.command("DEBUG", "REPLICATE", *args)
    redis_8.command("SET", "last", "x")
    wait_until(lambda: node.client.exists("last") == 1, "the last write")
    assert (results(node), sync_counts(redis_8)) == (RESULTS, (1, 1))
