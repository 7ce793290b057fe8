"""Generators for the stream commands, with entry IDs that are close together and far in the future.

An auto-generated ID is then the last ID plus one, rather than the current time, which differs between
servers.
"""

from collections.abc import Mapping

from differential.values import (
    Arguments,
    Commands,
    any_integers,
    command,
    integers,
    keys,
    keyword,
    maybe,
    options,
    some,
    values,
)
from hypothesis import strategies as st

STREAM_KEYS = [b"a", b"b", b"{a}1"]
FUTURE_MS = 9_000_000_000_000
# Stream node limits small enough for a short sequence to reach.
NODE_ENTRIES = [b"0", b"1", b"2", b"3", b"5", b"100"]
NODE_BYTES = [b"0", b"1", b"64", b"100", b"300", b"4096"]

stream_keys: Arguments = st.sampled_from([*STREAM_KEYS * 6, b"c", b"nosuch", b"k\r\n\x00\xff"])
groups: Arguments = st.sampled_from([b"g"] * 8 + [b"h", b"h", b"nosuch", b"", b"g\x00h"])
consumers: Arguments = st.sampled_from([b"alice", b"bob", b"alice", b"bob", b"carol", b"", b"\xff\r\n"])

plain_ids: Arguments = st.builds(
    lambda ms, seq: b"%d-%d" % (FUTURE_MS + ms, seq), st.integers(0, 4), st.integers(0, 5)
)
partial_ids: Arguments = st.integers(0, 5).map(lambda ms: b"%d" % (FUTURE_MS + ms))
edge_case_ids: Arguments = st.sampled_from(
    [
        b"0",
        b"0-0",
        b"0-1",
        b"0-*",
        b"1-1",
        b"-",
        b"+",
        b"$",
        b">",
        b"(",
        b"(-",
        b"(+",
        b"(0-0",
        b"(18446744073709551615-18446744073709551615",
        b"18446744073709551615-18446744073709551615",
        b"18446744073709551615-18446744073709551614",
        b"18446744073709551615-*",
        b"18446744073709551615",
        b"18446744073709551616-0",
        b"9000000000000-18446744073709551615",
        b"9000000000001-18446744073709551616",
        b"-1",
        b"1-",
        b"1--1",
        b"1--01",
        b" 1-1",
        b"1-+1",
        b"1 -1",
        b"01-01",
        b"1-1-1",
        b"0x1-1",
        b"abc",
        b"",
        b"1-1\x00",
        b"9" * 130,
    ]
)
ids: Arguments = st.one_of(plain_ids, plain_ids, plain_ids, plain_ids, partial_ids, edge_case_ids)
new_ids: Arguments = st.one_of(
    plain_ids,
    plain_ids,
    st.integers(0, 6).map(lambda ms: b"%d-*" % (FUTURE_MS + ms)),
    st.integers(0, 6).map(lambda ms: b"%d-*" % (FUTURE_MS + ms)),
    edge_case_ids,
)
range_ids: Arguments = st.one_of(
    st.sampled_from([b"-", b"+"]),
    ids,
    plain_ids.map(lambda one: b"(" + one),
    partial_ids.map(lambda one: b"(" + one),
)
counts: Arguments = st.sampled_from([b"1", b"2", b"3", b"10", b"100"])
any_counts: Arguments = st.one_of(counts, counts, counts, any_integers)
count: Commands = command(keyword(b"COUNT"), any_counts)

names: Arguments = st.sampled_from([b"name", b"name", b"value", b"7", b"", b"x" * 70])
fields: Commands = st.one_of(
    command(b"name", values, b"value", values),
    command(b"name", values, b"value", values),
    st.lists(st.tuples(names, values), min_size=1, max_size=4).map(
        lambda drawn: tuple(part for pair in drawn for part in pair)
    ),
)
lengths: Arguments = st.one_of(st.integers(0, 12).map(lambda length: b"%d" % length), any_integers)
approximation: Commands = st.sampled_from([(), (b"~",), (b"~",), (b"=",), (b"==",)])
bounds: Commands = st.one_of(
    command(keyword(b"MAXLEN"), approximation, lengths), command(keyword(b"MINID"), approximation, ids)
)
limits: Commands = command(keyword(b"LIMIT"), st.one_of(counts, any_integers))
trimming: Commands = st.one_of(
    command(bounds), command(bounds), command(bounds, limits), options(bounds, limits, command(b"junk"))
)
idle_times: Arguments = st.sampled_from(
    [b"0", b"0", b"0", b"100000", b"100000000", b"-1", b"abc", b"9223372036854775807"]
)


@st.composite
def _streams(draw: st.DrawFn, starts: Arguments) -> tuple[bytes, ...]:
    """Generate keys followed by one ID for each. Sometimes the last ID is missing."""
    chosen = draw(st.lists(stream_keys, min_size=1, max_size=3))
    positions = [draw(starts) for _ in chosen]
    return (*chosen, *positions[: len(positions) - draw(st.sampled_from([0] * 9 + [1]))])


XADD = command(
    b"XADD", stream_keys, options(keyword(b"NOMKSTREAM"), bounds, limits, max_size=2), new_ids, fields
)
XADD_PLAIN = command(b"XADD", st.sampled_from(STREAM_KEYS), plain_ids, fields)
XADD_NEXT = command(
    b"XADD",
    st.sampled_from(STREAM_KEYS),
    st.integers(0, 9).map(lambda ms: b"%d-*" % (FUTURE_MS + ms)),
    fields,
)
XGROUP_CREATE = command(
    b"XGROUP",
    b"CREATE",
    stream_keys,
    groups,
    st.one_of(st.sampled_from([b"0", b"$"]), ids),
    options(
        keyword(b"MKSTREAM"), command(keyword(b"ENTRIESREAD"), any_integers), command(b"junk"), max_size=2
    ),
)
XREADGROUP_NEW = command(
    b"XREADGROUP",
    b"GROUP",
    groups,
    consumers,
    maybe(count),
    maybe(keyword(b"NOACK")),
    b"STREAMS",
    _streams(st.just(b">")),
)
XREADGROUP = command(
    keyword(b"XREADGROUP"),
    options(command(keyword(b"GROUP"), groups, consumers), max_size=1),
    options(count, keyword(b"NOACK"), command(b"GROUP", groups, consumers), command(b"junk"), max_size=2),
    keyword(b"STREAMS"),
    _streams(st.one_of(st.sampled_from([b">", b"0"]), ids)),
)

COMMANDS: Mapping[str, Commands] = {
    "XADD": st.one_of(XADD_PLAIN, XADD_NEXT, XADD_NEXT, XADD_NEXT, XADD),
    "XLEN": command(b"XLEN", stream_keys),
    "XRANGE": command(b"XRANGE", stream_keys, range_ids, range_ids, options(count, max_size=2)),
    "XREVRANGE": command(b"XREVRANGE", stream_keys, range_ids, range_ids, options(count, max_size=2)),
    "XDEL": command(b"XDEL", stream_keys, some(ids)),
    "XTRIM": command(b"XTRIM", stream_keys, trimming),
    "XSETID": command(
        b"XSETID",
        stream_keys,
        ids,
        options(
            command(keyword(b"ENTRIESADDED"), any_integers),
            command(keyword(b"MAXDELETEDID"), ids),
            command(b"junk"),
            max_size=2,
        ),
    ),
    "XREAD": command(
        b"XREAD",
        options(count, command(b"NOACK"), command(b"GROUP", groups, consumers), max_size=1),
        b"STREAMS",
        _streams(ids),
    ),
    "XREADGROUP": st.one_of(XREADGROUP_NEW, XREADGROUP_NEW, XREADGROUP),
    "XACK": command(b"XACK", stream_keys, groups, some(ids)),
    "XPENDING": st.one_of(
        command(b"XPENDING", stream_keys, groups),
        command(
            b"XPENDING",
            stream_keys,
            groups,
            maybe(keyword(b"IDLE"), idle_times),
            range_ids,
            range_ids,
            any_counts,
            maybe(consumers),
        ),
        command(b"XPENDING", stream_keys, groups, b"-", b"+", counts, maybe(consumers)),
    ),
    "XCLAIM": command(
        b"XCLAIM",
        stream_keys,
        groups,
        consumers,
        idle_times,
        some(ids),
        options(
            command(keyword(b"IDLE"), idle_times),
            command(keyword(b"TIME"), st.sampled_from([b"1000000", b"9000000000000", b"-1", b"abc"])),
            command(keyword(b"RETRYCOUNT"), any_integers),
            keyword(b"FORCE"),
            keyword(b"JUSTID"),
            command(keyword(b"LASTID"), ids),
            command(b"junk"),
        ),
    ),
    "XAUTOCLAIM": command(
        b"XAUTOCLAIM",
        stream_keys,
        groups,
        consumers,
        idle_times,
        st.one_of(st.sampled_from([b"0", b"0-0", b"-"]), range_ids),
        options(count, keyword(b"JUSTID"), command(b"junk"), max_size=2),
    ),
    "XGROUP CREATE": XGROUP_CREATE,
    "XGROUP CREATECONSUMER": command(b"XGROUP", b"CREATECONSUMER", stream_keys, groups, consumers),
    "XGROUP DELCONSUMER": command(b"XGROUP", b"DELCONSUMER", stream_keys, groups, consumers),
    "XGROUP DESTROY": command(b"XGROUP", b"DESTROY", stream_keys, groups),
    "XGROUP SETID": command(
        b"XGROUP",
        b"SETID",
        stream_keys,
        groups,
        st.one_of(st.just(b"$"), ids),
        maybe(keyword(b"ENTRIESREAD"), any_integers),
    ),
    "XGROUP HELP": st.sampled_from([(b"XGROUP", b"HELP"), (b"XGROUP", b"nosuch"), (b"XGROUP",)]),
    "XINFO STREAM": command(
        b"XINFO",
        b"STREAM",
        stream_keys,
        st.one_of(st.just(()), command(keyword(b"FULL"), maybe(count)), command(b"junk")),
    ),
    "XINFO GROUPS": command(b"XINFO", b"GROUPS", stream_keys),
    "XINFO CONSUMERS": command(b"XINFO", b"CONSUMERS", stream_keys, groups),
    "XINFO HELP": st.sampled_from([(b"XINFO", b"HELP"), (b"XINFO", b"nosuch"), (b"XINFO",)]),
    "CONFIG": st.one_of(
        command(b"CONFIG", b"SET", b"stream-node-max-entries", st.sampled_from(NODE_ENTRIES)),
        command(b"CONFIG", b"SET", b"stream-node-max-bytes", st.sampled_from(NODE_BYTES)),
    ),
    "DEL": command(b"DEL", stream_keys),
    "COPY": command(b"COPY", stream_keys, stream_keys, maybe(keyword(b"REPLACE"))),
    "RENAME": command(b"RENAME", stream_keys, stream_keys),
    "SET": command(b"SET", keys, integers),
}
