"""The number of elements in one collection."""

import itertools
from collections.abc import Callable, Iterable, Iterator

from pycluster.bench.growth.cases import Args, Command, Containing, Dimension, Operation, Scenario
from pycluster.bench.growth.dimensions.common import IDLE, SET_AND_GET, at_ports, whole

ELEMENTS_PER_COMMAND = 500


def _filling(command: str, element: Callable[[int], Args], size: int) -> Iterator[Command]:
    for indexes in itertools.batched(range(size), ELEMENTS_PER_COMMAND, strict=False):
        yield (*command.split(), *(arg for index in indexes for arg in element(index)))


def _scenario(data: Callable[[], Iterable[Command]], *operations: Operation) -> Scenario:
    return Scenario(
        data=data,
        operations=[
            SET_AND_GET,
            *operations,
            at_ports("rename", ("RENAME {t}c {t}d", "OK"), ("RENAME {t}d {t}c", "OK")),
            at_ports("change the TTL", ("EXPIRE {t}c 3600", 1), ("PERSIST {t}c", 1)),
            at_ports("MEMORY USAGE", ("MEMORY USAGE {t}c", int)),
            whole("COPY and DEL", ("COPY {t}c {t}d", 1), ("DEL {t}d", 1)),
        ],
    )


def _hash(size: int) -> Scenario:
    field = f"f{size // 2}"
    return _scenario(
        lambda: _filling("HSET {t}c", lambda index: (f"f{index}", "v"), size),
        at_ports("add and remove one", ("HSET {t}c new v", 1), ("HDEL {t}c new", 1)),
        at_ports("read one", (f"HGET {{t}}c {field}", "v"), ("HRANDFIELD {t}c 2", Containing("f"))),
        at_ports("HSCAN", ("HSCAN {t}c 0", "v")),
        whole("HGETALL", ("HGETALL {t}c", field)),
    )


def _expiring_hash(size: int) -> Scenario:
    return _scenario(
        lambda: (f"HSETEX {{t}}c EX {3_600 + index} FIELDS 1 f{index} v" for index in range(size)),
        at_ports("add and remove one", ("HSETEX {t}c EX 1800 FIELDS 1 new v", 1), ("HDEL {t}c new", 1)),
        at_ports(
            "read one", ("HGET {t}c f1", "v"), ("HLEN {t}c", size), ("HRANDFIELD {t}c", Containing("f"))
        ),
        IDLE,
    )


def _list(size: int) -> Scenario:
    return _scenario(
        lambda: _filling("RPUSH {t}c", lambda index: (f"e{index}",), size),
        at_ports("push and pop", ("LPUSH {t}c new", size + 1), ("LPOP {t}c", "new")),
        at_ports("use the ends", ("LRANGE {t}c -10 -1", f"e{size - 1}"), (f"LTRIM {{t}}c 0 {size}", "OK")),
        at_ports("remove the last", ("RPUSH {t}c new", size + 1), ("LREM {t}c -1 new", 1)),
        at_ports("LINDEX", (f"LINDEX {{t}}c {size // 2}", f"e{size // 2}")),
        whole("LPOS", (f"LPOS {{t}}c e{size - 1}", size - 1)),
        whole("LRANGE", ("LRANGE {t}c 0 -1", "e1")),
    )


def _set(size: int) -> Scenario:
    return _scenario(
        lambda: [*_filling("SADD {t}c", lambda index: (f"m{index}",), size), "SADD {t}few m1 other"],
        at_ports("add and remove one", ("SADD {t}c new", 1), ("SREM {t}c new", 1)),
        at_ports("read one", ("SISMEMBER {t}c m1", 1), ("SRANDMEMBER {t}c 2", Containing("m"))),
        at_ports("combine with a small set", ("SINTER {t}c {t}few", "m1"), ("SDIFF {t}few {t}c", "other")),
        at_ports("SSCAN", ("SSCAN {t}c 0", Containing("m"))),
        whole("SMEMBERS", ("SMEMBERS {t}c", "m1")),
    )


def _sorted_set(size: int) -> Scenario:
    middle = size // 2
    return _scenario(
        lambda: [*_filling("ZADD {t}c", lambda index: (index, f"m{index}"), size), "ZADD {t}few 1 m1"],
        at_ports("add and remove one", (f"ZADD {{t}}c {middle} new", 1), ("ZREM {t}c new", 1)),
        at_ports("add and pop", ("ZADD {t}c -1 new", 1), ("ZPOPMIN {t}c", "new")),
        at_ports("rank and count", (f"ZRANK {{t}}c m{middle}", middle), ("ZCOUNT {t}c 1 +inf", size - 1)),
        at_ports(
            "read a short range",
            (f"ZRANGE {{t}}c {middle} {middle + 9}", f"m{middle}"),
            (f"ZRANGE {{t}}c 0 +inf BYSCORE LIMIT {middle} 10", f"m{middle}"),
        ),
        at_ports("sample", ("ZRANDMEMBER {t}c 2", Containing("m")), ("ZSCAN {t}c 0", Containing("m"))),
        at_ports("combine with a small set", ("ZINTER 2 {t}c {t}few", "m1")),
        whole("ZRANGE", ("ZRANGE {t}c 0 -1", "m1")),
    )


def _stream(size: int) -> Scenario:
    middle = f"{size // 2}-1"
    return _scenario(
        lambda: [
            *(f"XADD {{t}}c {index}-1 f v" for index in range(size)),
            "XGROUP CREATE {t}c workers 0",
            "XREADGROUP GROUP workers first STREAMS {t}c >",
        ],
        at_ports("read a short range", (f"XRANGE {{t}}c {middle} + COUNT 10", middle)),
        at_ports("claim one", (f"XCLAIM {{t}}c workers second 0 {middle}", middle)),
        at_ports(
            "XPENDING", ("XPENDING {t}c workers", size), (f"XPENDING {{t}}c workers {middle} + 1", middle)
        ),
        at_ports("XINFO", ("XINFO STREAM {t}c", "length"), ("XINFO GROUPS {t}c", size)),
        whole("XRANGE", (f"XRANGE {{t}}c - {size}", middle)),
        at_ports(
            "add and consume one",
            ("XADD {t}c * f new", Containing("-")),
            ("XREADGROUP GROUP workers first NOACK STREAMS {t}c >", "new"),
        ),
    )


DIMENSIONS = (
    Dimension("hash-fields", 1_000, 50_000, _hash),
    Dimension("hash-fields-expiring", 1_000, 20_000, _expiring_hash),
    Dimension("list-elements", 1_000, 100_000, _list),
    Dimension("set-members", 1_000, 50_000, _set),
    Dimension("sorted-set-members", 1_000, 50_000, _sorted_set),
    Dimension("stream-entries", 500, 20_000, _stream),
)
