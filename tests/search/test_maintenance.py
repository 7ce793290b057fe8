"""An index follows every change to its keys, whatever causes the change."""

import random
import struct

import pytest
import redis
from search.standalone import fill, found, index_info, run, running_node, wait_until_indexed
from support.waiting import wait_until

from pycluster.transfer.replies import decode
from pycluster.transfer.search.copier import IndexCopier

CREATE = "FT.CREATE idx PREFIX 1 doc: SCHEMA tag TAG n NUMERIC"


@pytest.fixture(scope="module")
def server(tmp_path_factory):
    with running_node(tmp_path_factory.mktemp("node")) as peer:
        yield peer


@pytest.fixture
def node(server):
    server.client.flushall()
    yield server
    server.client.config_set("maxmemory", 0)
    server.command("DEBUG", "SET-ACTIVE-EXPIRE", 1)


KEYS = ["doc:1", "doc:2", "doc:3", "other"]
DOCUMENT_WRITES = ["HSET {a} tag {tag}", 'JSON.SET {a} $ {{"tag":"{tag}"}}']
OTHER_WRITES = [
    *("HDEL {a} tag", "HGETDEL {a} FIELDS 1 tag", "HSETNX {a} tag {tag}", "HINCRBY {a} n 1"),
    *("HSETEX {a} EX 100 FIELDS 1 tag {tag}", "HEXPIRE {a} 0 FIELDS 1 tag", "HGETEX {a} EXAT 1 FIELDS 1 tag"),
    *("JSON.DEL {a} $.tag", "JSON.DEL {a}", 'JSON.MERGE {a} $ {{"tag":"{tag}"}}', "JSON.CLEAR {a}"),
    *("DEL {a}", "UNLINK {a}", "SET {a} text", "MSET {a} 1 {b} 2", "EXPIRE {a} -1", "EXPIRE {a} 100"),
    *("RENAME {a} {b}", "RENAMENX {a} {b}", "COPY {a} {b} REPLACE", "MOVE {a} 1", "SWAPDB 0 1"),
    *(
        "SUNIONSTORE {a} none",
        "SORT none STORE {a}",
        "ZRANGESTORE {a} none 0 -1",
        "BITOP NOT {a} none",
        "DEBUG RELOAD",
    ),
]


def create_hash_and_json_indexes(node):
    run(node, CREATE)
    run(node, "FT.CREATE json ON JSON PREFIX 1 doc: SCHEMA $.tag AS tag TAG")


def test_write_reaches_each_index_with_a_matching_prefix_once(node):
    prefixes = {"nested": "2 doc: doc:en:", "same": "1 doc:", "long": "1 doc:en:", "other": "2 dog: doc:e:"}
    for name, given in prefixes.items():
        run(node, f"FT.CREATE {name} PREFIX {given} SCHEMA n NUMERIC")
    run(node, "FT.ALTER long SCHEMA ADD tag TAG")
    run(node, "FT.DROPINDEX same")
    node.client.hset("doc:en:1", "n", 1)
    node.client.hset("doc:2", "n", 2)
    node.client.hset("doc:en:3", "n", "not a number")
    assert [found(node, index=name) for name in ("nested", "long", "other")] == [
        ["doc:2", "doc:en:1"],
        ["doc:en:1"],
        [],
    ]
    assert index_info(node, "hash_indexing_failures", "nested") == 1


def check_indexes_after(node, command):
    client = node.client
    # A transaction returns errors such as WRONGTYPE instead of raising them.
    client.pipeline().execute_command(*command.split()).execute(raise_on_error=False)
    types = {key: client.type(key) for key in KEYS[:3]}
    hashes = [key for key in types if types[key] == "hash"]
    documents = [key for key in types if types[key] == "ReJSON-RL"]
    assert (found(node), found(node, index="json")) == (hashes, documents), command
    assert found(node, "@tag:{x}") == [key for key in hashes if client.hget(key, "tag") == "x"], command
    tagged = [key for key in documents if run(node, f"JSON.GET {key} $.tag") == b'["x"]']
    assert found(node, "@tag:{x}", "json") == tagged, command


@pytest.mark.parametrize("write", DOCUMENT_WRITES, ids=["hash", "json"])
@pytest.mark.parametrize(("source", "destination"), [("doc:1", "doc:2"), ("other", "doc:2")])
def test_indexes_match_the_keys_after_each_kind_of_write_to_a_document(node, write, source, destination):
    for command in OTHER_WRITES:
        node.client.flushall()
        create_hash_and_json_indexes(node)
        run(node, write.format(a=source, tag="x"))
        check_indexes_after(node, command.format(a=source, b=destination, tag="y"))


def test_indexes_match_the_keys_after_each_random_command(node):
    create_hash_and_json_indexes(node)
    rng = random.Random(1)
    for _ in range(300):
        command = rng.choice(DOCUMENT_WRITES * 5 + OTHER_WRITES)
        check_indexes_after(
            node, command.format(a=rng.choice(KEYS), b=rng.choice(KEYS), tag=rng.choice("xy"))
        )


def test_write_is_visible_to_the_next_query_of_a_script(node):
    script = """
        redis.call('FT.CREATE', 'idx', 'SCHEMA', 'tag', 'TAG')
        redis.call('HSET', 'b', 'tag', 'x')
        return redis.call('FT.SEARCH', 'idx', '@tag:{x}', 'NOCONTENT')
    """
    node.client.hset("a", "tag", "x")
    assert run(node, "EVAL", script, "0") == [2, b"a", b"b"]


def test_expired_key_is_hidden_before_it_is_deleted_and_does_not_take_a_place_among_the_nearest(node):
    run(node, "FT.CREATE idx SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2")
    node.command("DEBUG", "SET-ACTIVE-EXPIRE", 0)
    for key, position in (("near", 1), ("far", 2)):
        run(node, f"HSET {key} v", struct.pack("f", position))
    node.client.pexpire("near", 1)
    wait_until(lambda: found(node) == ["far"], "the expiry")
    nearest = ("*=>[KNN 1 @v $q]", "NOCONTENT", "PARAMS", "2", "q", struct.pack("f", 0), "DIALECT", "2")
    assert (run(node, "FT.SEARCH idx", *nearest), index_info(node, "num_docs")) == ([1, b"far"], 2)
    node.command("DEBUG", "SET-ACTIVE-EXPIRE", 1)
    wait_until(lambda: index_info(node, "num_docs") == 1, "the deletion")


def test_vectors_of_a_large_document_are_inserted_and_removed_in_the_background(node):
    def nearest():
        query = ("*=>[KNN 1 @v $v]", "NOCONTENT", "PARAMS", "2", "v", struct.pack("f", 999), "DIALECT", "2")
        return run(node, "FT.SEARCH idx", *query)[1]

    run(node, "JSON.SET large $", str([[n] for n in range(1_000)]))
    run(node, "JSON.SET small $ [[990.5]]")
    create = "FT.CREATE idx ON JSON SCHEMA $[*] AS v VECTOR HNSW 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2"
    replies = node.client.pipeline().execute_command(*create.split()).info("modules").execute()
    assert replies[1]["search_indexes_backfilling"] == 1
    wait_until_indexed(node)
    assert nearest() == b"large"
    full_mb = index_info(node, "vector_index_sz_mb")
    run(node, "DEL large")
    assert nearest() == b"small"
    wait_until(lambda: index_info(node, "vector_index_sz_mb") < full_mb / 2, "the removal of the vectors")


def test_full_cache_evicts_documents_with_their_index_memory_and_keeps_those_that_queries_return(node):
    client, rng = node.client, random.Random(1)
    run(
        node,
        "FT.CREATE idx PREFIX 1 doc: SCHEMA tag TAG v VECTOR FLAT 6 TYPE INT8 DIM 2048 DISTANCE_METRIC L2",
    )
    limit_bytes = client.info("memory")["used_memory"] + (2 << 20)
    client.config_set("maxmemory", limit_bytes, "maxmemory-policy", "allkeys-lfu", "lfu-log-factor", 0)
    run(node, "HSET doc:popular tag popular")
    for batch in range(15):
        for _ in range(3):
            assert run(node, "FT.SEARCH idx @tag:{popular}")[0] == 1
        with client.pipeline(transaction=False) as pipe:
            for index in range(100):
                pipe.hset(f"doc:{batch}:{index}", "v", rng.randbytes(2_048))
            pipe.execute()
    # Each document takes 2 KiB in its hash and 2 KiB in the index.
    count = len(found(node))
    assert 250 < count < 520
    assert abs(count - client.dbsize()) < 20


def test_unread_cursors_use_a_fraction_of_the_cache_and_end_with_their_index(node):
    client = node.client
    run(node, CREATE)
    for n in range(100):
        client.hset(f"doc:{n}", "text", "x" * 2_000)
    client.config_set("maxmemory", 8 << 20, "maxmemory-policy", "allkeys-lru")
    aggregate = "FT.AGGREGATE idx * LOAD 1 @text WITHCURSOR COUNT 1"
    cursors = [run(node, aggregate)[1] for _ in range(5)]
    with pytest.raises(redis.ResponseError, match="the limit is 1048576 bytes per node"):
        run(node, aggregate)
    run(node, "FT.DROPINDEX idx")
    run(node, CREATE)
    with pytest.raises(redis.ResponseError, match="Cursor not found"):
        run(node, f"FT.CURSOR READ idx {cursors[0]}")
    assert run(node, aggregate)[1] != 0
    assert client.dbsize() == 100


def test_backfill_includes_the_changes_that_are_made_while_it_runs(node):
    fill(node, 5_000)
    with node.client.pipeline() as pipe:
        pipe.execute_command(*CREATE.split())
        pipe.info("modules")
        for n in range(0, 5_000, 20):
            pipe.delete(f"doc:{n}").hset(f"doc:{n + 1}", "tag", "0")
        assert pipe.execute()[1]["search_indexes_backfilling"] == 1
    wait_until_indexed(node)
    assert found(node, "@tag:{0}") == sorted(f"doc:{n}" for n in range(5_000) if n % 20 in (1, 10))


def test_backfill_pauses_while_memory_is_full(node):
    fill(node, 20_000)
    wait_until(lambda: node.client.info("memory")["lazyfree_pending_objects"] == 0, "lazy freeing")
    limit_bytes = node.client.info("memory")["used_memory"] + 200_000
    node.client.config_set("maxmemory", limit_bytes, "maxmemory-policy", "noeviction")
    run(node, CREATE)
    for query in ("FT.SEARCH idx *", "FT.AGGREGATE idx *", "FT.TAGVALS idx tag"):
        with pytest.raises(redis.BusyLoadingError, match=r"built from the existing keys.*: \d+ % done"):
            run(node, query)
    wait_until(lambda: b"OOM failure" in run(node, "FT.INFO idx")[-3], "the pause")
    with pytest.raises(redis.BusyLoadingError, match="paused because memory is full"):
        run(node, "FT.SEARCH idx *")
    copier = IndexCopier(False, print)
    copier.copied[b"idx"] = ()
    steps = copier.is_backfilling()
    with pytest.raises(StopIteration) as result:
        steps.send(run(node, *map(decode, next(steps))))
    assert not result.value.value
    assert "its backfill is paused" in copier.failure_reason
    assert node.client.info("memory")["used_memory"] < limit_bytes + (2 << 20)
    node.client.config_set("maxmemory", 0)
    wait_until_indexed(node)
    assert index_info(node, "num_docs") == 20_000


def test_altered_index_stays_complete_and_gains_the_field(node):
    fill(node, 3_000)
    run(node, "FT.CREATE idx SCHEMA tag TAG")
    wait_until_indexed(node)
    script = """
        redis.call('FT.ALTER', 'idx', 'SCHEMA', 'ADD', 'n', 'NUMERIC')
        return redis.call('FT.SEARCH', 'idx', '*', 'LIMIT', 0, 0)
    """
    assert run(node, "EVAL", script, "0") == [3_000]
    wait_until_indexed(node)
    assert found(node, "@n:[7 8]") == ["doc:7", "doc:8"]


def test_query_on_an_added_field_gets_an_error_instead_of_a_partial_result(node):
    fill(node, 20_000)
    run(node, "FT.CREATE idx SCHEMA tag TAG")
    wait_until_indexed(node)
    wait_until(lambda: node.client.info("memory")["lazyfree_pending_objects"] == 0, "lazy freeing")
    limit_bytes = node.client.info("memory")["used_memory"] + 200_000
    node.client.config_set("maxmemory", limit_bytes, "maxmemory-policy", "noeviction")
    run(node, "FT.ALTER idx SCHEMA ADD n NUMERIC n AS word TEXT")
    for query in ("@n:[7 8]", "@tag:{3} -@n:[3 3]", "7"):
        with pytest.raises(redis.BusyLoadingError, match="being built"):
            found(node, query)
    assert run(node, "FT.SEARCH idx @tag:{3} LIMIT 0 0") == [2_000]
    node.client.config_set("maxmemory", 0)
    wait_until_indexed(node)
    assert found(node, "@n:[7 8]") == ["doc:7", "doc:8"]


def test_index_whose_filter_uses_an_added_field_does_not_answer_from_its_previous_version(node):
    fill(node, 20_000)
    run(node, "FT.CREATE idx FILTER @years>=0 SCHEMA tag TAG")
    wait_until_indexed(node)
    wait_until(lambda: node.client.info("memory")["lazyfree_pending_objects"] == 0, "lazy freeing")
    limit_bytes = node.client.info("memory")["used_memory"] + 200_000
    node.client.config_set("maxmemory", limit_bytes, "maxmemory-policy", "noeviction")
    run(node, "FT.ALTER idx SCHEMA ADD n AS years NUMERIC")
    with pytest.raises(redis.BusyLoadingError, match="being built"):
        found(node, "@tag:{3}")


def test_skipinitialscan_indexes_only_later_writes(node):
    run(node, "HSET old tag x")
    run(node, "FT.CREATE idx SKIPINITIALSCAN SCHEMA tag TAG")
    run(node, "HSET new tag x")
    assert found(node) == ["new"]


def test_dropindex_dd_deletes_the_documents_even_during_a_backfill(node):
    fill(node, 3_000)
    node.client.mset({"doc:string": 1, "other": 2})
    node.client.pipeline().execute_command(*CREATE.split()).execute_command(
        "FT.DROPINDEX", "idx", "DD"
    ).execute()
    assert (sorted(node.client.keys()), run(node, "FT._LIST")) == (["doc:string", "other"], [])


def test_only_a_flush_of_database_0_drops_the_indexes(node):
    run(node, CREATE)
    with redis.Redis(port=node.port, db=1) as other:
        other.flushdb()
        other.hset("doc:1", "tag", "x")
        with pytest.raises(redis.ResponseError, match="database 0"):
            other.execute_command("FT.SEARCH", "idx", "*")
    assert found(node) == []
    node.client.flushdb()
    with pytest.raises(redis.ResponseError, match="no such index"):
        found(node)


def test_user_needs_access_to_every_key_that_the_index_can_contain(node):
    run(node, CREATE)
    run(node, "FT.CREATE all SCHEMA tag TAG")
    run(node, "FT.ALIASADD alias all")
    run(node, "HSET doc:1 tag x")
    for user, patterns in {"reader": "%R~doc*", "narrow": "~doc:1* ~doc: ~doc:?"}.items():
        run(node, f"ACL SETUSER {user} reset on >secret +@search +@connection {patterns}")
    assert run(node, "FT.SEARCH idx * NOCONTENT", user="reader") == [1, b"doc:1"]
    denied = [
        *(("narrow", command) for command in ("FT.SEARCH idx *", "FT.AGGREGATE idx *", "FT.TAGVALS idx tag")),
        *(("reader", command) for command in ("FT.SEARCH alias *", "FT.INFO all", "FT.DROPINDEX idx DD")),
        *(("reader", command) for command in ("FT.CREATE new SCHEMA tag TAG", "FT.ALIASUPDATE alias idx")),
        *(("reader", command) for command in ("FT._CATALOG", "FT._MERGECATALOG x")),
    ]
    for user, command in denied:
        with pytest.raises(redis.exceptions.NoPermissionError):
            run(node, command, user=user)
    assert found(node) == ["doc:1"]


def test_clients_can_detect_json_and_search(node):
    names = ["ReJSON", "search", "bf", "vectorset"]
    assert [module["name"] for module in node.client.info("modules")["modules"]] == names
    assert [module[1].decode() for module in run(node, "MODULE LIST")] == names
