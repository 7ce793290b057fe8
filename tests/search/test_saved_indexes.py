"""Snapshots contain the HNSW graphs and the size of each index, as hints for a rebuild."""

import json
import random
import re
import struct

import pytest
import redis
from replication.servers import start, wait_in_sync
from search.standalone import fill, index_info, run, running_node, wait_until_indexed
from support.waiting import wait_until

from pycluster.node._engine import RdbSplitter

pytestmark = pytest.mark.extended

# A query scans up to 1,024 vectors instead of searching the graph.
COUNT = 2_000
DIMENSIONS = 6
ATTRIBUTES = f"TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC L2"
HNSW = f"VECTOR HNSW 12 {ATTRIBUTES} M 8 EF_CONSTRUCTION 32 EF_RUNTIME 32"
FIELD_NAME = b"\xfa\x0fpycluster-index"


@pytest.fixture(scope="module")
def shared_node(tmp_path_factory):
    with running_node(tmp_path_factory.mktemp("node"), rdbchecksum="no", rdbcompression="no") as node:
        yield node


@pytest.fixture
def node(shared_node):
    shared_node.client.config_set("maxmemory", 0, "rdb-key-save-delay", 0)
    shared_node.client.flushall()
    return shared_node


def random_vector(rng):
    return struct.pack(f"<{DIMENSIONS}f", *(rng.random() for _ in range(DIMENSIONS)))


def write_vectors(node, numbers, seed=0):
    rng = random.Random(seed)
    with node.client.pipeline(transaction=False) as pipe:
        for number in numbers:
            pipe.hset(f"doc:{number}", "v", random_vector(rng))
        pipe.execute()


def create_indexes(node):
    run(node, f"FT.CREATE idx SCHEMA n NUMERIC v {HNSW}")
    run(node, f"FT.CREATE exact SCHEMA v VECTOR FLAT 6 {ATTRIBUTES}")
    write_vectors(node, range(COUNT))


def restored_count(node):
    wait_until_indexed(node)
    return node.client.info("modules")["search_restored_vectors"]


def assert_recall(node, count):
    """Compare the HNSW index with the FLAT index."""
    wait_until_indexed(node)
    assert index_info(node, "num_docs") == count
    rng, shared = random.Random("queries"), 0
    for _ in range(20):
        arguments = ("*=>[KNN 10 @v $q]", "PARAMS", "2", "q", random_vector(rng), "NOCONTENT", "DIALECT", "2")
        approximate, exact = (run(node, f"FT.SEARCH {index}", *arguments)[1:] for index in ("idx", "exact"))
        shared += len(set(approximate) & set(exact))
    assert shared >= 190


def wait_for_snapshot(node):
    fields = ("rdb_bgsave_in_progress", "aof_rewrite_in_progress", "aof_rewrite_scheduled")
    wait_until(lambda: not any(map(node.client.info("persistence").get, fields)), "the snapshot")


def load(node, dump):
    (node.folder / "dump.rdb").write_bytes(dump)
    run(node, "DEBUG RELOAD NOSAVE")


def warning_count(node):
    return sum(path.read_text().count("it is rebuilt from the keys") for path in node.folder.rglob("*.log"))


def saved_dump(node):
    node.client.save()
    return (node.folder / "dump.rdb").read_bytes()


def saved_fields(dump):
    """Return the offsets at which each saved field starts, its value starts, and it ends."""
    fields = []
    for match in re.finditer(FIELD_NAME, dump):
        at = match.end()
        if dump[at] < 0x40:
            width, length = 1, dump[at]
        elif dump[at] < 0x80:
            width, length = 2, int.from_bytes(dump[at : at + 2], "big") & 0x3FFF
        else:
            width, length = 5, int.from_bytes(dump[at + 1 : at + 5], "big")
        fields.append((match.start(), at + width, at + width + length))
    return fields


def test_snapshot_has_the_graph_of_its_start_despite_later_writes(node):
    create_indexes(node)
    with node.client.pipeline(transaction=False) as pipe:
        pipe.config_set("rdb-key-save-delay", 10**9).bgsave().execute()
    node.client.delete(*(f"doc:{number}" for number in range(500)))
    write_vectors(node, range(1_500, 2_300), seed=1)
    node.client.config_set("rdb-key-save-delay", 0)
    wait_for_snapshot(node)
    assert_recall(node, 1_800)
    run(node, "DEBUG RELOAD NOSAVE")
    assert restored_count(node) == COUNT
    assert_recall(node, COUNT)


def test_graph_of_an_aof_base_is_repaired_for_the_commands_after_it(tmp_path):
    with running_node(tmp_path, appendonly="yes", appendfsync="always") as node:
        create_indexes(node)
        node.client.bgrewriteaof()
        wait_for_snapshot(node)
        node.client.delete(*(f"doc:{number}" for number in range(400)))
        write_vectors(node, range(1_700, 2_200), seed=1)
        node.kill()
        node.restart()
        assert restored_count(node) == 1_300
        assert_recall(node, 1_800)


def test_full_sync_transfers_the_graph(node, tmp_path):
    create_indexes(node)
    with running_node(tmp_path) as replica:
        replica.replicate_from(node.port)
        wait_in_sync(node, replica)
        replica.promote()
        assert restored_count(replica) == COUNT
        assert_recall(replica, COUNT)


def test_graph_is_saved_again_before_its_rebuild_has_finished(node):
    create_indexes(node)
    with node.client.pipeline(transaction=False) as pipe:
        pipe.execute_command("DEBUG", "RELOAD").execute_command("DEBUG", "RELOAD").execute()
    assert restored_count(node) == COUNT
    assert_recall(node, COUNT)


def test_snapshot_during_an_alteration_has_the_graph_of_the_previous_version(node):
    create_indexes(node)
    with node.client.pipeline(transaction=False) as pipe:
        pipe.execute_command("FT.ALTER", "idx", "SCHEMA", "ADD", "tag", "TAG")
        pipe.execute_command("DEBUG", "RELOAD").execute()
    assert restored_count(node) == COUNT
    assert_recall(node, COUNT)


def test_all_vectors_of_a_json_document_are_restored(node):
    run(node, f"FT.CREATE idx ON JSON SCHEMA $.parts[*] AS v {HNSW}")
    for number in range(10):
        run(
            node,
            f"JSON.SET doc:{number} $",
            json.dumps({"parts": [[number + part / 4] * 6 for part in range(3)]}),
        )
    run(node, "DEBUG RELOAD")
    assert restored_count(node) == 30
    query = struct.pack("<6f", *[7.6] * 6)
    assert run(
        node, "FT.SEARCH idx", "*=>[KNN 1 @v $q]", "PARAMS", "2", "q", query, "NOCONTENT", "DIALECT", "2"
    ) == [1, b"doc:7"]


def test_damaged_or_incomplete_graph_is_rebuilt(node):
    create_indexes(node)
    dump, rng = saved_dump(node), random.Random(1)
    # The first two fields have the sizes of the indexes.
    chunks = saved_fields(dump)[2:]
    assert len(chunks) > 2
    without_a_chunk = [dump[:start] + dump[end:] for start, _, end in (chunks[0], chunks[1], chunks[-1])]
    version_at = chunks[0][1]
    offsets = [version_at, *(rng.randrange(*rng.choice(chunks)[1:]) for _ in range(4))]
    flipped = [dump[:at] + bytes([dump[at] ^ 1 << rng.randrange(8)]) + dump[at + 1 :] for at in offsets]
    for damaged in without_a_chunk + flipped:
        logged_count = warning_count(node)
        load(node, damaged)
        assert restored_count(node) == 0
        wait_until(lambda: warning_count(node) > logged_count, "the log line")  # noqa: B023
        assert_recall(node, COUNT)


@pytest.mark.parametrize(("replaced_count", "expected_count"), [(600, 1_400), (1_200, 0)])
def test_outdated_graph_is_repaired_unless_most_vectors_differ(node, replaced_count, expected_count):
    create_indexes(node)
    old = saved_dump(node)
    write_vectors(node, range(replaced_count), seed=1)
    new = saved_dump(node)
    load(node, old[: saved_fields(old)[-1][2]] + new[saved_fields(new)[-1][2] :])
    assert restored_count(node) == expected_count
    assert_recall(node, COUNT)


@pytest.mark.parametrize("kind", ["valkey", "redis"])
def test_other_readers_skip_the_saved_graph(node, tmp_path, kind):
    create_indexes(node)
    dump = saved_dump(node)
    splitter = RdbSplitter()
    assert sum(len(splitter.feed(dump[at : at + 1_000])) for at in range(0, len(dump), 1_000)) == COUNT
    (tmp_path / "dump.rdb").write_bytes(dump)
    other = start(kind, tmp_path)
    try:
        assert other.client.dbsize() == COUNT
    finally:
        other.client.close()
        other.process.stop()


@pytest.mark.parametrize("in_scripts", [False, True])
def test_writes_leave_the_memory_that_a_rebuild_needs(node, in_scripts):
    def used_bytes():
        return node.client.info("memory")["used_memory"]

    fill(node, 20_000)
    run(node, "FT.CREATE idx SCHEMA tag TAG n NUMERIC SORTABLE")
    wait_until_indexed(node)
    node.client.save()
    full_bytes, index_bytes = used_bytes(), node.client.info("modules")["search_used_memory_indexes"]
    run(node, "FT.DROPINDEX idx")
    wait_until(lambda: used_bytes() < full_bytes - index_bytes * 0.9, "the index to be freed")
    limit_bytes = int(full_bytes / 0.85)
    node.client.config_set("maxmemory", limit_bytes, "maxmemory-policy", "noeviction")
    with node.client.pipeline(transaction=False) as pipe:
        pipe.execute_command("DEBUG", "RELOAD", "NOSAVE")
        for number in range(100):
            if in_scripts:
                pipe.eval("redis.call('SETRANGE', KEYS[1], ARGV[1], 'x')", 1, number, limit_bytes // 100)
            else:
                pipe.setrange(str(number), limit_bytes // 100, "x")
        replies = pipe.execute(raise_on_error=False)
    assert any(isinstance(reply, redis.OutOfMemoryError) for reply in replies)
    wait_until_indexed(node)
    assert index_info(node, "num_docs") == 20_000
    assert node.client.info("modules")["search_reserved_memory"] == 0


@pytest.mark.parametrize("is_altered", [False, True])
def test_writes_leave_the_memory_that_a_new_definition_needs(tmp_path, is_altered):
    with running_node(tmp_path) as node:
        fill(node, 20_000)
        change = "FT.CREATE idx SCHEMA tag TAG n NUMERIC SORTABLE"
        if is_altered:
            run(node, "FT.CREATE idx SCHEMA tag TAG")
            wait_until_indexed(node)
            change = "FT.ALTER idx SCHEMA ADD n NUMERIC SORTABLE"
        # The backfill pauses with a part of the keys, so that its reserve can be observed.
        limit_bytes = node.client.info("memory")["used_memory"] + 500_000
        node.client.config_set("maxmemory", limit_bytes, "maxmemory-policy", "noeviction")
        run(node, change)
        wait_until(lambda: b"OOM failure" in run(node, "FT.INFO idx")[-3], "the pause")
        used_bytes = node.client.info("memory")["used_memory"]
        reserved_bytes = node.client.info("modules")["search_reserved_memory"]
        with node.client.pipeline(transaction=False) as pipe:
            pipe.config_set("maxmemory", used_bytes + reserved_bytes // 2)
            pipe.set("other", "x")
            assert "reserved for building search indexes" in str(pipe.execute(raise_on_error=False)[1])
        node.client.config_set("maxmemory", 0)
        wait_until_indexed(node)
        assert index_info(node, "num_docs") == 20_000
