"""HyperLogLogs of all sizes have the same bytes and cardinality as on Valkey."""

import itertools
import random

import pytest
from differential.conversations import check_conversation
from differential.pair import Pair
from differential.wire import Argv

SLOW_GROWTH = pytest.mark.extended("test_sparse_to_dense_growth_matches_valkey[100-16000] and [2000-3000]")


@pytest.mark.parametrize(
    ("size", "limit"),
    [
        pytest.param(size, limit, marks=[SLOW_GROWTH] if (size, limit) == (2000, 16000) else [])
        for size in (1, 7, 100, 2000)
        for limit in (0, 17, 18, 19, 21, 100, 3000, 16000)
    ],
)
def test_sparse_to_dense_growth_matches_valkey(pair: Pair, limit: int, size: int) -> None:
    commands: list[Argv] = [(b"CONFIG", b"SET", b"hll-sparse-max-bytes", b"%d" % limit)]
    numbers = iter(range(100_000))
    for step in range(30):
        added = [b"%d" % number for number in itertools.islice(numbers, size)]
        commands += [(b"PFADD", b"k", *added), (b"STRLEN", b"k"), (b"PFADD", b"other", *added[: step + 1])]
        if step % 3 == 0:
            commands += [(b"PFCOUNT", b"k"), (b"PFCOUNT", b"k", b"other"), (b"GET", b"k")]
        if step % 10 == 0:
            commands += [(b"PFMERGE", b"merged%d" % step, b"other", b"k"), (b"GET", b"merged%d" % step)]
    pair.check(commands)


def test_hll_registers_match_valkey_for_every_element_length(pair: Pair) -> None:
    rng = random.Random(1)
    commands: list[Argv] = []
    for length in [*range(40), 100, 1000, 4096, 70_000]:
        commands += [(b"PFADD", b"k%d" % length, rng.randbytes(length), b"\x00" * length, b"\xff" * length)]
    pair.check(commands)


def test_pfmerge_of_sparse_and_dense_matches_in_every_order(pair: Pair) -> None:
    sizes = (0, 1, 30, 500, 5000)
    fill: list[Argv] = [
        (b"PFADD", b"s%d" % size, *(b"%d" % (number * (size + 1)) for number in range(size)))
        for size in sizes
    ]
    commands = fill
    for one, other in itertools.product(sizes, sizes):
        target = b"t%d:%d" % (one, other)
        commands += [
            (b"PFADD", target, b"x"),
            (b"PFMERGE", target, b"s%d" % one, b"s%d" % other),
            (b"PFCOUNT", target),
            (b"PFCOUNT", b"s%d" % one, b"s%d" % other, b"missing"),
        ]
    commands += [(b"PFMERGE", b"s500"), (b"PFMERGE", b"new"), (b"PFMERGE", b"s1", b"s1")]
    pair.check(commands)


@pytest.mark.parametrize("change", [
    "PFADD k a",
    "PFADD k new",
    "PFADD k",
    "PFADD missing",
    "PFCOUNT k",
    "PFCOUNT k missing",
    "PFMERGE k",
    "PFMERGE missing k",
])  # fmt: skip
@pytest.mark.parametrize("counted", [False, True], ids=["stale", "counted"])
def test_watch_invalidation_matches_valkey(pair: Pair, change: str, counted: bool) -> None:
    count = ["a: PFCOUNT k"] if counted else []
    check_conversation(
        pair,
        ["a: PFADD k a b c", *count, "a: WATCH k missing", f"b: {change}", "a: MULTI", "a: PING", "a: EXEC"],
    )


def test_pfselftest_and_pfdebug_match_valkey(pair: Pair) -> None:
    pair.check(
        [
            (b"PFSELFTEST",),
            (b"PFADD", b"k", *(b"%d" % number for number in range(200))),
            (b"PFDEBUG", b"ENCODING", b"k"),
            (b"PFDEBUG", b"DECODE", b"k"),
            (b"PFDEBUG", b"GETREG", b"k"),
            (b"PFDEBUG", b"ENCODING", b"k"),
            (b"PFDEBUG", b"TODENSE", b"k"),
        ]
    )


def test_pfcount_and_publish_block_during_write_pause(pair: Pair) -> None:
    """Both count as writes: the cached cardinality is replicated, and so are published messages."""
    check_conversation(
        pair,
        [
            "w: PFADD k a b c",
            "w: CLIENT PAUSE 100000 WRITE",
            "a~ PFCOUNT k",
            "b~ PUBLISH channel message",
            "c~ SPUBLISH channel message",
            "w: CLIENT UNPAUSE",
            "a< 1",
            "b< 1",
            "c< 1",
        ],
    )
