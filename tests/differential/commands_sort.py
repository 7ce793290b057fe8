"""Generators for SORT and SORT_RO, with dedicated collections and weight keys."""

from collections.abc import Mapping

from differential.values import (
    Arguments,
    Commands,
    any_integers,
    command,
    keyword,
    maybe,
    options,
    some,
)
from hypothesis import strategies as st

NUMBERS = [b"1", b"2", b"10", b"-3", b"1.5", b"01", b"+1", b"-0", b"0", b"1e2", b"inf", b"-inf", b".5"]
WORDS = [b"a", b"b", b"B", b"ab", b"", b"\xff", b"a\x00c"]
INVALID_NUMBERS = [b"0x10", b"1e400", b"1e-400", b" 1", b"1 ", b"nan", b"1\x00x", b"1e"]
WEIGHTS = [b"5", b"4", b"-1.5", b"30", b"x", b"y z", b"7", b"inf", b"0", b"1e1"]

SOURCES = [b"list", b"set", b"zset"]
TARGETS = [b"to", b"{list}to", b"list", b"set", b"string"]

numbers: Arguments = st.sampled_from(NUMBERS) | st.integers(-99, 99).map(lambda number: b"%d" % number)
elements: Arguments = st.one_of(
    numbers, numbers, numbers, numbers, numbers, st.sampled_from(WORDS), st.sampled_from(INVALID_NUMBERS)
)
sources: Arguments = st.sampled_from([*SOURCES, *SOURCES, *SOURCES, b"to", b"string", b"missing"])
patterns: Arguments = st.sampled_from(
    [
        b"w_*",
        b"h_*->f",
        b"h_*->",
        b"w_*->f",
        b"w_*_*",
        b"#",
        b"nosort",
        b"",
        b"*",
        b"w_\x00*",
        b"h_*->\x00",
        b"#\x00",
    ]
)

_direction: Commands = keyword(b"ASC") | keyword(b"DESC")
_limit: Commands = command(keyword(b"LIMIT"), any_integers, any_integers) | command(
    keyword(b"LIMIT"), st.sampled_from([b"0", b"1", b"3"]), st.sampled_from([b"2", b"10", b"-1"])
)
_get: Commands = some(patterns, max_size=3).map(lambda drawn: tuple(w for p in drawn for w in (b"GET", p)))
_junk: Commands = (
    command(b"BY") | command(b"LIMIT", b"1") | command(b"GET") | command(b"STORE") | command(b"junk")
)


def _has_no_nul(text: bytes) -> bool:
    """SORT compares strings only up to a NUL byte, and members that compare equal come in hash table
    order.
    """
    return b"\x00" not in text


def _sorts(name: bytes) -> Commands:
    """Generate the forms of the command whose result does not depend on hash table order.

    That order is visible for a set if nothing is sorted. It is also visible for a sorted set, and with LIMIT,
    if BY yields the same string for several elements.
    """
    numeric = command(
        name,
        sources,
        maybe(keyword(b"BY"), st.sampled_from([b"w_*", b"h_*->f"])),
        options(_direction, _limit, _get),
    )
    alpha = command(name, sources, keyword(b"ALPHA"), options(_direction, _limit, _get))
    by_text = command(name, st.sampled_from([b"list"]), b"ALPHA", b"BY", b"w_*", options(_direction, _get))
    unsorted = command(
        name,
        st.sampled_from([b"list", b"zset"]),
        keyword(b"BY"),
        st.sampled_from([b"nosort", b"#", b""]),
        options(_direction, _limit, _get),
    )
    return st.one_of(
        numeric, numeric, alpha, by_text, unsorted, command(name, sources, options(_limit, _junk))
    )


_store: Commands = command(b"STORE", st.sampled_from(TARGETS))
_weights: Commands = options(
    command(elements.map(lambda element: b"w_" + element), st.sampled_from(WEIGHTS)), max_size=6
)

COMMANDS: Mapping[str, Commands] = {
    "SORT": _sorts(b"SORT") | command(_sorts(b"SORT"), _store) | command(_sorts(b"SORT"), _store),
    "SORT_RO": _sorts(b"SORT_RO"),
    "RPUSH": command(b"RPUSH", b"list", some(elements, max_size=30)),
    "SADD": command(b"SADD", b"set", some(numbers, max_size=20)),
    "ZADD": command(b"ZADD", b"zset", options(command(numbers, elements.filter(_has_no_nul)), max_size=10)),
    "MSET": command(b"MSET", _weights),
    "HSET": command(b"HSET", elements.map(lambda element: b"h_" + element), b"f", st.sampled_from(WEIGHTS)),
    "DEL": command(b"DEL", st.sampled_from([*SOURCES, b"to"])),
    "OBJECT ENCODING": command(b"OBJECT", b"ENCODING", st.sampled_from([b"to", *SOURCES])),
}
