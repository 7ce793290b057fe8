"""Generators for the list commands, with values that push a list across its encoding limits."""

from collections.abc import Mapping

from differential.values import (
    Commands,
    any_integers,
    command,
    counted_keys,
    keys,
    keyword,
    options,
    some,
    values,
)
from hypothesis import strategies as st

# A small set, so that lookups by value often hit. The long values fill or exceed an 8 KiB list node.
ELEMENTS = [
    *[b"a", b"b", b"c", b"1", b"12", b"-5", b"007", b"4096", b"99999999999", b""],
    *[b"x" * length for length in (63, 64, 127, 128, 1000, 2500, 4090, 8184, 8193, 20000)],
]

elements = st.one_of(st.sampled_from(ELEMENTS[:10]), st.sampled_from(ELEMENTS), values)
pushed: Commands = st.one_of(
    some(elements),
    some(elements, max_size=40),
    st.tuples(st.sampled_from(ELEMENTS), st.integers(1, 60)).map(lambda drawn: (drawn[0],) * drawn[1]),
)
indexes = st.integers(-12, 12).map(lambda number: b"%d" % number) | any_integers
# Valkey truncates the LSET index to 32 bits, so an out-of-range index can match an element.
int32_indexes = indexes.filter(lambda index: len(index) < 10 or not index.lstrip(b"-").isdigit())
counts = st.sampled_from([b"0", b"1", b"2", b"3", b"10", b"100"]) | any_integers
ends = st.sampled_from([b"LEFT", b"RIGHT", b"left", b"Right", b"LEFT", b"RIGHT", b"up", b""])


COMMANDS: Mapping[str, Commands] = {
    "LPUSH": command(b"LPUSH", keys, pushed),
    "RPUSH": command(b"RPUSH", keys, pushed),
    "LPUSHX": command(b"LPUSHX", keys, pushed),
    "RPUSHX": command(b"RPUSHX", keys, pushed),
    "LPOP": command(b"LPOP", keys, st.just(()) | some(counts, max_size=1)),
    "RPOP": command(b"RPOP", keys, st.just(()) | some(counts, max_size=1)),
    "LLEN": command(b"LLEN", keys),
    "LINDEX": command(b"LINDEX", keys, indexes),
    "LSET": command(b"LSET", keys, int32_indexes, elements),
    "LRANGE": command(b"LRANGE", keys, indexes, indexes),
    "LTRIM": command(b"LTRIM", keys, indexes, indexes),
    "LREM": command(b"LREM", keys, counts | indexes, elements),
    "LINSERT": command(
        b"LINSERT", keys, st.sampled_from([b"BEFORE", b"AFTER", b"after", b"junk"]), elements, elements
    ),
    "LPOS": command(
        b"LPOS",
        keys,
        elements,
        options(
            command(keyword(b"RANK"), indexes),
            command(keyword(b"COUNT"), counts),
            command(keyword(b"MAXLEN"), counts),
            command(b"RANK"),
            command(b"junk"),
        ),
    ),
    "LMOVE": command(b"LMOVE", keys, keys, ends, ends),
    "RPOPLPUSH": command(b"RPOPLPUSH", keys, keys),
    "LMPOP": command(
        b"LMPOP",
        counted_keys,
        ends,
        options(command(keyword(b"COUNT"), counts), command(b"COUNT"), max_size=2),
    ),
}
