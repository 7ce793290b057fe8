"""The size of one string, JSON document, vector set, filter or sketch."""

import json
import random
import struct

from pycluster.bench.growth.cases import (
    CLIENTS,
    Args,
    Containing,
    Dimension,
    Interface,
    Operation,
    Scenario,
    Step,
)
from pycluster.bench.growth.dimensions.common import SET_AND_GET, at_ports, whole


def random_vector(dimensions: int, seed: int) -> bytes:
    """Return a reproducible vector of 32-bit floats."""
    rng = random.Random(seed)
    return struct.pack(f"<{dimensions}f", *(rng.uniform(-1, 1) for _ in range(dimensions)))


def _string(size: int) -> Scenario:
    value = random.Random(0).randbytes(size)
    write_and_read: list[Step] = [(("SET", "{t}v", value), "OK"), (("GET", "{t}v"), value)]
    return Scenario(
        data=lambda: [("SET", "{t}v", value), ("HSET", "{t}h", "large", value)],
        operations=[
            SET_AND_GET,
            at_ports("change a part", ("SETRANGE {t}v 0 ab", size), ("GETRANGE {t}v 0 1", "ab")),
            at_ports("change the TTL", ("EXPIRE {t}v 3600", 1), ("PERSIST {t}v", 1)),
            at_ports("rename", ("RENAME {t}v {t}w", "OK"), ("RENAME {t}w {t}v", "OK")),
            at_ports("change another field", ("HSET {t}h new v", 1), ("HDEL {t}h new", 1)),
            whole("write and read", *write_and_read),
            Operation(
                "write and read in a client",
                write_and_read,
                (*CLIENTS, Interface.MEMCACHED),
                touches_all=True,
            ),
        ],
    )


def _session_value(size: int) -> Scenario:
    # The value is too small to affect the CPU time, but shows in the AOF if a read copies it there.
    value = "v" * size
    steps: list[Step] = [("GET {t}v", value), ("EXPIRE {t}v 3600", 1)]
    return Scenario(
        data=lambda: [("SET", "{t}v", value)],
        operations=[Operation("pipelined GET and EXPIRE", steps, pipelined=1)],
    )


def _json_document(size: int) -> Scenario:
    document = {"members": {f"m{index}": index for index in range(size)}, "array": [1] * size, "count": 0}
    return Scenario(
        data=lambda: [("JSON.SET", "{t}j", "$", json.dumps(document))],
        operations=[
            SET_AND_GET,
            at_ports("read a member", (f"JSON.GET {{t}}j $.members.m{size - 1}", f"[{size - 1}]")),
            at_ports("increment", ("JSON.NUMINCRBY {t}j $.count 0", "[0]")),
            at_ports(
                "add and remove a member",
                ("JSON.SET {t}j $.members.new 1", "OK"),
                ("JSON.DEL {t}j $.members.new", 1),
            ),
            at_ports(
                "append and pop", ("JSON.ARRAPPEND {t}j $.array 2", size + 1), ("JSON.ARRPOP {t}j $.array", 2)
            ),
            whole("JSON.GET", ("JSON.GET {t}j", Containing('"count":0'))),
        ],
    )


def _json_nesting(size: int) -> Scenario:
    document = '{"a":' * size + '{"leaf":1}' + "}" * size
    return Scenario(
        data=lambda: [f"JSON.SET {{t}}j $ {document}"],
        operations=[
            at_ports("change the top level", ("JSON.SET {t}j $.new 1", "OK"), ("JSON.DEL {t}j $.new", 1)),
            whole("write", (f"JSON.SET {{t}}j $ {document}", "OK")),
            whole("recursive descent", ("JSON.GET {t}j $..leaf", "[1]")),
        ],
    )


def _vector_set_dimensions(size: int) -> Scenario:
    def add(index: int) -> Args:
        return ("VADD", "{t}s", "FP32", random_vector(size, index), f"e{index}")

    return Scenario(
        data=lambda: map(add, range(50)),
        operations=[
            whole("add and remove one", (add(50), 1), ("VREM {t}s e50", 1)),
            whole("VSIM", ("VSIM {t}s ELE e1 COUNT 3", "e1")),
            at_ports("attributes", ('VSETATTR {t}s e1 {"a":1}', 1), ("VGETATTR {t}s e1", '{"a":1}')),
        ],
    )


def _filters(size: int) -> Scenario:
    return Scenario(
        data=lambda: [f"BF.RESERVE {{t}}b 0.01 {size}", f"CF.RESERVE {{t}}c {size}"],
        operations=[
            SET_AND_GET,
            at_ports("Bloom filter", ("BF.ADD {t}b item", int), ("BF.EXISTS {t}b item", 1)),
            at_ports("cuckoo filter", ("CF.ADD {t}c item", 1), ("CF.DEL {t}c item", 1)),
            at_ports("information", ("BF.INFO {t}b", size), ("CF.INFO {t}c", "Size")),
        ],
    )


def _sketches(width: int, depth: int, *, touches_all: bool) -> Scenario:
    kind = whole if touches_all else at_ports
    return Scenario(
        data=lambda: [f"CMS.INITBYDIM {{t}}c {width} {depth}", f"TOPK.RESERVE {{t}}k 10 {width} {depth} 0.9"],
        operations=[
            kind("count-min sketch", ("CMS.INCRBY {t}c item 1", int), ("CMS.QUERY {t}c item", int)),
            kind("top-k sketch", ("TOPK.ADD {t}k item", None), ("TOPK.QUERY {t}k item", 1)),
        ],
    )


def _top_k_items(size: int) -> Scenario:
    return Scenario(
        data=lambda: [
            f"TOPK.RESERVE {{t}}k {size} {size * 8} 4 0.9",
            "TOPK.INCRBY {t}k item 100",
            *(f"TOPK.ADD {{t}}k i{index}" for index in range(size)),
        ],
        operations=[
            at_ports("count one", ("TOPK.ADD {t}k item", None), ("TOPK.QUERY {t}k item", 1)),
            at_ports("query a missing item", ("TOPK.QUERY {t}k missing", 0)),
            whole("TOPK.LIST", ("TOPK.LIST {t}k", "item")),
        ],
    )


def _t_digest(size: int) -> Scenario:
    return Scenario(
        data=lambda: [
            f"TDIGEST.CREATE {{t}}d COMPRESSION {size}",
            ("TDIGEST.ADD", "{t}d", *range(size * 10)),
        ],
        operations=[
            at_ports("add one", ("TDIGEST.ADD {t}d 5", "OK"), ("TDIGEST.MIN {t}d", 0)),
            whole("add one and query", ("TDIGEST.ADD {t}d 5", "OK"), ("TDIGEST.QUANTILE {t}d 0", 0)),
        ],
    )


# Valkey lacks JSON, filters and sketches, and so does conda-forge's build of Redis.
DIMENSIONS = (
    Dimension("string-length", 10_000, 1_000_000, _string, ["String"]),
    Dimension("string-length-in-pipeline", 40, 4_000, _session_value),
    Dimension("json-size", 200, 20_000, _json_document, ["JSON document"], peer=None),
    Dimension("json-nesting", 5, 125, _json_nesting, ["JSON nesting"], peer=None),
    Dimension("vector-set-dimensions", 40, 4_000, _vector_set_dimensions, ["Vector set dimensions"], "redis"),
    Dimension("filter-capacity", 100_000, 10_000_000, _filters, ["Filter capacity"], peer=None),
    Dimension(
        "sketch-width",
        5_000,
        500_000,
        lambda size: _sketches(size, 4, touches_all=False),
        ["Sketch size"],
        None,
    ),
    Dimension(
        "sketch-depth", 10, 1_000, lambda size: _sketches(100, size, touches_all=True), ["Sketch depth"], None
    ),
    Dimension("top-k-items", 200, 20_000, _top_k_items, ["Top-k items"], peer=None),
    Dimension("t-digest-compression", 100, 10_000, _t_digest, ["T-digest compression"], peer=None),
)
