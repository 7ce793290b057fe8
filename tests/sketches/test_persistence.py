"""Count-min sketches, top-k and t-digests in Redis's RDB form, on replicas and in the AOF."""

import json
import math
import random
import shutil
import struct
from pathlib import Path

import pytest
from differential.wire import Wire
from replication.servers import contents, wait_in_sync
from search.standalone import run, running_node
from sketches.transcripts import check, send
from support.waiting import wait_until

DATA = Path(__file__).parents[1] / "data"
RECORDED = json.loads((DATA / "sketches.json").read_text())
PREFIXES = ("CMS.", "TOPK.", "TDIGEST.")
CREATE = {"c": "CMS.INITBYDIM c 2 1", "k": "TOPK.RESERVE k 1 1 1 0.9", "t": "TDIGEST.CREATE t"}
WRITES = [("CMS.INCRBY", "c"), ("TOPK.ADD", "k"), ("TOPK.INCRBY", "k"), ("TDIGEST.ADD", "t")]
HEAP_RECORD = struct.pack("<IIQII", 0, 1, 0, 5, 0)
VALID_FIELDS: dict[str, list[object]] = {
    "c": [2, 1, 7, bytes(8)],
    "k": [1, 1, 1, 0.9, bytes(8), HEAP_RECORD, b"a\0"],
    "t": [100.0, 1.0, 2.0, 610, 2, 0, 1, 2.0, 0.0, 1.0, 2.0, 1.0, 1.0],
}
INVALID_FIELDS: dict[str, dict[int, list[object]]] = {
    "c": {0: [0, 3, 2**32 + 2, 2**63], 1: [0, 2, 2**62], 2: [7.0], 3: [b"", bytes(9)]},
    "k": {
        0: [0, 2, 10**6, 2**61 + 1],
        1: [0, 2**31],
        3: [0.0, 1.5, math.nan, 1],
        4: [bytes(7)],
        5: [HEAP_RECORD * 2],
        6: [b"", b"a"],
    },
    "t": {
        0: [0.0, 0.5, -1.0, 1e300, math.nan],
        1: [1.5, -math.inf, math.nan],
        2: [1.5, math.inf],
        4: [1, 3, 2**63],
        5: [1],
        7: [1.0, 4.0, math.nan],
        9: [2.5, math.nan],
        11: [-1.0, 1.5, 1e300, b"1"],
    },
}


def assert_recorded_answers(node):
    answers = [answer for answer in RECORDED["answers"] if answer["command"][0].startswith(PREFIXES)]
    assert len(answers) == 6
    for answer in answers:
        reply = run(node, " ".join(map(str, answer["command"])))
        assert [item.decode() if isinstance(item, bytes) else item for item in reply] == answer["reply"]


def test_file_from_redis_gives_its_answers_before_and_after_a_save(tmp_path):
    shutil.copy(DATA / "sketches.rdb", tmp_path / "dump.rdb")
    with running_node(tmp_path) as node:
        assert_recorded_answers(node)
        assert run(node, "TOPK.QUERY top item:35 item:34") == [1, 0]
        assert run(node, "TOPK.INCRBY top item:35 100") == [None]
        assert run(node, "TOPK.LIST top WITHCOUNT")[:2] == [b"item:35", 460]
        run(node, "DEBUG RELOAD NOSAVE")
        # A t-digest has no strings, so its bytes do not depend on the LZF encoder. The footer has 10 bytes.
        assert run(node, "DUMP digest")[1:-10] in (DATA / "sketches.rdb").read_bytes()
        run(node, "DEBUG RELOAD")
        assert_recorded_answers(node)


def test_recorded_commands_give_the_answers_of_redis(node, wire):
    for command in RECORDED["made"]:
        if command[0].startswith(PREFIXES):
            run(node, " ".join(map(str, command)))
    assert_recorded_answers(node)


def restore(wire, key, fields, version=0):
    """Restore the fields as `restored`, with the type of the sketch at `key` and an encoding version."""
    dump = wire.call(b"DUMP", key.encode()).text
    body = dump[:9] + bytes([version]) + b"".join(map(encode_field, fields)) + b"\0" + dump[-10:-8]
    checksum = 0
    for byte in body:
        checksum ^= byte
        for _bit in range(8):
            checksum = checksum >> 1 ^ (0x95AC9329AC4BC9B5 if checksum & 1 else 0)
    return send(wire, "RESTORE restored 0", body + checksum.to_bytes(8, "little"), b"REPLACE")


def encode_field(field):
    if isinstance(field, int):
        return b"\x02\x81" + field.to_bytes(8, "big")
    return b"\x04" + struct.pack("<d", field) if isinstance(field, float) else bytes([5, len(field)]) + field


@pytest.mark.parametrize("key", CREATE)
def test_damaged_payloads_are_refused(wire, key):
    send(wire, CREATE[key])
    valid = VALID_FIELDS[key]
    damaged = [valid[:end] for end in range(len(valid))] + [[*valid, valid[-1]]]
    for index, values in INVALID_FIELDS[key].items():
        damaged += [[*valid[:index], value, *valid[index + 1 :]] for value in values]
    for fields in damaged:
        assert restore(wire, key, fields) == "-ERR Bad data format", fields
    assert restore(wire, key, valid) == "+OK"


def test_t_digest_with_one_unmerged_observation_is_restored(wire):
    send(wire, CREATE["t"])
    assert restore(wire, "t", [100.0, 7.5, 7.5, 610, 0, 1, 0, 0.0, 1.0]) == "+OK"
    check(wire, "TDIGEST.BYRANK restored 0 1 => [7.5 inf]")


@pytest.mark.parametrize(
    ("extremes", "means", "weights", "ranked"),
    [
        ((12, 12), [0], [0], "12"),
        ((12, 20), [0, 15, 20], [0, 1, 1], "12 15 20"),
        ((-5, 12), [-5, 0, 3], [1, 0, 1], "-5 3 12"),
        ((1, 9), [1, 9], [1, 1], "1 1 9"),
        ((1, 9), [math.nan, 1 - 1e-15, 5], [0, 1, 1], "1 5 9"),
    ],
    ids=["alone", "minimum", "maximum", "absorbed", "rounded"],
)
def test_t_digest_keeps_the_observation_that_a_restart_of_redis_emptied(
    wire, extremes, means, weights, ranked
):
    send(wire, CREATE["t"])
    count = sum(weights) + 1
    header = [100.0, *map(float, extremes), 610, len(means), 0, 1, float(count), 0.0]
    assert restore(wire, "t", [*header, *map(float, means + weights)]) == "+OK"
    check(wire, f"TDIGEST.BYRANK restored {' '.join(map(str, range(count + 1)))} => [{ranked} inf]")


@pytest.mark.parametrize("size", [1, 2, 4, 8])
def test_count_min_sketch_of_redis_8_12_is_restored_with_any_counter_size(wire, size):
    send(wire, CREATE["c"])
    count = 256 ** min(size, 4) - 2
    assert restore(wire, "c", [1, 2, count, size, count.to_bytes(size, "little") * 2], version=1) == "+OK"
    check(wire, f"CMS.QUERY restored item => [:{count}]")


def test_count_min_sketch_of_redis_8_12_is_refused_if_its_counters_do_not_fit(wire):
    send(wire, CREATE["c"])
    for tail in ([bytes(4)], [0, b""], [3, bytes(3)], [2, bytes(4)], [8, (2**32).to_bytes(8, "little")]):
        assert restore(wire, "c", [1, 1, 0, *tail], version=1) == "-ERR Bad data format", tail


def create_sketches(wire):
    """Create small sketches with many collisions, and large ones that are saved in several steps."""
    check(
        wire,
        f"""
        CMS.INITBYDIM c 20 3 => +OK
        TOPK.RESERVE k 5 4 2 0.9 => +OK
        TDIGEST.CREATE t COMPRESSION 10 => +OK
        CMS.INITBYDIM large:c 20000 2 => +OK
        TOPK.RESERVE large:k 8000 5000 2 0.9 => +OK
        TDIGEST.CREATE large:t COMPRESSION 2000 => +OK
        TDIGEST.ADD large:t {" ".join(map(str, range(9_000)))} => +OK
    """,
    )


def write_randomly(wire, seed):
    rng = random.Random(seed)
    commands = ["CMS.INCRBY c overflow 4294967295"]
    for prefix in ["", "large:"] * 40:
        items = " ".join(str(rng.randrange(50)) for _ in range(4))
        commands += [f"{name} {prefix}{key} {items}" for name, key in WRITES]
        commands.append(f"TDIGEST.QUANTILE {prefix}t 0.5" if rng.random() < 0.1 else "TDIGEST.MERGE sum 1 t")
    commands.append("CMS.MERGE large:c 2 large:c large:c")
    assert not any(reply.is_error for reply in wire.exchange([line.encode().split() for line in commands]))


def test_replica_stays_identical_after_a_full_sync_whichever_node_is_read(tmp_path):
    with (
        running_node(tmp_path / "primary") as primary,
        running_node(tmp_path / "replica") as replica,
        Wire(primary.port) as wire,
    ):
        create_sketches(wire)
        write_randomly(wire, seed=0)
        replica.replicate_from(primary.port)
        for seed in range(1, 4):
            run(replica, "TDIGEST.CDF t 10")
            write_randomly(wire, seed)
            wait_in_sync(primary, replica)
        for command in ("TOPK.LIST k WITHCOUNT", "TDIGEST.QUANTILE t 0.1 0.5", "DUMP k", "DUMP t"):
            assert run(replica, command) == run(primary, command)
        assert primary.client.info("stats")["sync_full"] == 1


def test_aof_restores_identical_sketches_from_commands(tmp_path):
    with running_node(tmp_path, appendonly="yes", appendfsync="always", aof_use_rdb_preamble="no") as node:
        with Wire(node.port) as wire:
            create_sketches(wire)
            write_randomly(wire, seed=0)
            send(wire, "CMS.INITBYDIM chunked 100000 3")
            send(wire, f"CMS.INCRBY chunked {' '.join(map(str, range(2_000)))} overflow {2**63 - 1}")
            send(wire, "BGREWRITEAOF")
            fields = ("aof_rewrite_in_progress", "aof_rewrite_scheduled")
            wait_until(lambda: not any(map(node.client.info("persistence").get, fields)), "the rewrite")
            write_randomly(wire, seed=1)
        assert any(b"CMS.LOADCHUNK" in path.read_bytes() for path in node.folder.rglob("*.base.aof"))
        before = contents(node)
        node.kill()
        node.restart()
        assert contents(node) == before
