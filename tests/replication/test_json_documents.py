"""JSON documents are loaded from the files of other servers, and are replicated."""

from pathlib import Path

import pytest
from replication.servers import Peer, StartPeer, wait_in_sync
from support.module_dumps import dump_with_json
from support.waiting import wait_until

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


def test_aof_of_an_older_release_keeps_its_meaning_and_so_do_later_writes(
    start: StartPeer, tmp_path: Path
) -> None:
    data = tmp_path / "data"
    data.mkdir()
    logged = (
        f"*{len(args)}\r\n" + "".join(f"${len(arg)}\r\n{arg}\r\n" for arg in args)
        for args in AMBIGUOUS_WRITES
    )
    (data / "appendonly.aof").write_bytes("".join(logged).encode())
    node = start(dir=str(data), appendonly="yes", appendfsync="always", save="")
    assert results(node) == OLD_RESULTS

    node.command("PEXPIREAT", "nested", 4_102_444_800_000)
    for args in AMBIGUOUS_WRITES:
        node.command(*args)
    assert results(node) == RESULTS
    node.kill()
    node.restart()
    assert results(node) == RESULTS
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
