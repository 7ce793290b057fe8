"""Index definitions are saved and replicated with the keys."""

import pytest
import redis
from differential.wire import Wire, encode
from replication.servers import start, wait_in_sync
from search.standalone import fill, found, run, running_node, wait_until_indexed
from support.waiting import wait_until

from pycluster.node._engine import RdbSplitter, search_catalog_commands


def create_indexes(node):
    fill(node, 50)
    run(node, 'JSON.SET j $ {"name":"Ann"}')
    run(node, "FT.CREATE idx PREFIX 1 doc: SCHEMA tag TAG")
    run(node, "FT.ALTER idx SCHEMA ADD n NUMERIC")
    run(node, "FT.CREATE json ON JSON SCHEMA $.name AS name TEXT")
    run(node, "FT.ALIASADD people json")
    run(node, "FT.SYNUPDATE people names ann annie")
    run(node, "FT.CREATE low PREFIX 1 doc: FILTER @n<2 SCHEMA tag TAG")
    run(node, "FT.CREATE dropped PREFIX 1 doc:4 SCHEMA tag TAG")
    run(node, "FT.DROPINDEX dropped DD")


def assert_indexes(node):
    assert run(node, "FT._LIST") == [b"idx", b"json", b"low"]
    assert found(node, "@tag:{3} @n:[20 +inf]") == ["doc:23", "doc:33"]
    assert found(node, "annie", "people") == ["j"]
    assert found(node, "*", "low") == ["doc:0", "doc:1"]


@pytest.mark.parametrize("stored_as", ["snapshot", "commands", "rewritten snapshot", "rewritten commands"])
def test_indexes_survive_a_restart(tmp_path, stored_as):
    options = {} if stored_as == "snapshot" else {"appendonly": "yes", "appendfsync": "always"}
    preamble = "no" if stored_as == "rewritten commands" else "yes"
    with running_node(tmp_path, aof_use_rdb_preamble=preamble, **options) as node:
        create_indexes(node)
        if stored_as == "snapshot":
            node.client.save()
        elif stored_as != "commands":
            node.client.bgrewriteaof()
            fields = ("aof_rewrite_in_progress", "aof_rewrite_scheduled")
            wait_until(lambda: not any(map(node.client.info("persistence").get, fields)), "the rewrite")
        catalog = run(node, "FT._CATALOG")
        node.kill()
        node.restart()
        assert_indexes(node)
        assert run(node, "FT._CATALOG") == catalog


@pytest.mark.parametrize("received_in", ["full sync", "stream"])
def test_promoted_replica_answers_queries(tmp_path, received_in):
    with running_node(tmp_path / "primary") as primary, running_node(tmp_path / "replica") as replica:
        run(replica, "FT.CREATE obsolete SCHEMA tag TAG")
        if received_in == "full sync":
            create_indexes(primary)
        replica.replicate_from(primary.port)
        if received_in == "stream":
            create_indexes(primary)
        wait_in_sync(primary, replica)
        assert run(replica, "FT._CATALOG") == run(primary, "FT._CATALOG")
        primary.kill()
        replica.promote()
        assert_indexes(replica)
        run(replica, "HSET doc:new tag new")
        assert found(replica, "@tag:{new}") == ["doc:new"]


def test_extended_definitions_do_not_depend_on_the_capabilities_of_replicas(tmp_path):
    with running_node(tmp_path) as node:
        run(node, "FT.CREATE idx SCHEMA t TEXT")
        with Wire(node.port) as replica:
            replica.send_raw(encode((b"REPLCONF", b"capa", b"xidmprecord")))
            assert [frame.raw for frame in replica.frames(1)] == [b"+OK\r\n"]
            replica.send_raw(encode((b"PSYNC", b"?", b"-1")))
            wait_until(lambda: node.client.info("replication")["connected_slaves"] == 1, "the replica")
            for command in ("FT.SYNUPDATE idx group a b", "FT.CREATE other FILTER @n>1 SCHEMA t TEXT"):
                assert run(node, command) == b"OK"


def test_query_gets_an_error_instead_of_a_partial_result_until_a_loaded_index_is_rebuilt(tmp_path):
    with running_node(tmp_path) as node:
        fill(node, 20_000)
        limit_bytes = node.client.info("memory")["used_memory"] // 4
        run(node, "FT.CREATE idx SCHEMA tag TAG n NUMERIC")
        node.client.save()
        node.options |= {"maxmemory": str(limit_bytes), "maxmemory_policy": "noeviction"}
        node.restart()
        with pytest.raises(redis.BusyLoadingError, match="being rebuilt"):
            found(node)
        assert node.client.hget("doc:1", "n") == "1"
        node.client.config_set("maxmemory", 0)
        wait_until_indexed(node)
        assert run(node, "FT.SEARCH idx * LIMIT 0 0") == [20_000]


def test_valkey_loads_a_dump_with_index_definitions_and_the_splitter_finds_them(tmp_path):
    with running_node(tmp_path) as node:
        fill(node, 3)
        run(node, "FT.CREATE idx SCHEMA tag TAG")
        node.client.save()
    splitter = RdbSplitter()
    assert sum(len(splitter.feed(bytes([byte]))) for byte in (tmp_path / "dump.rdb").read_bytes()) == 3
    assert splitter.search_catalog
    assert [command[:2] for command in search_catalog_commands(splitter.search_catalog)] == [
        [b"FT.CREATE", b"idx"]
    ]
    valkey = start("valkey", tmp_path)
    try:
        assert valkey.client.dbsize() == 3
    finally:
        valkey.client.close()
        valkey.process.stop()
