"""DUMP and RESTORE between pycluster and Redis or Valkey preserve the contents and encoding of every type."""

import shutil
import struct
from collections.abc import Iterator

import attrs
import pytest
from differential.compare import without_redis_8_fields
from differential.examples import example_settings
from differential.server import Server, start_oracle, start_redis, start_subject
from differential.wire import Argv, Wire
from hypothesis import example, given
from hypothesis import strategies as st
from support.redis88 import redis_88_program

KEY = b"k"
FOOTER_BYTES = 10
"""The size of the version and checksum at the end of a payload."""
SAME_BYTES_TYPES = frozenset({0, 11, 16, 17, 18})
"""RDB types with deterministic bytes: strings, intsets, and the listpacks of hashes, sorted sets and
lists.
"""
HASH_LISTPACK = 16
ORDERED_HASH_BYTES_MAX = 3_000
"""A larger hash may be stored in a hash table while reporting ``listpack``, and so lose its insertion
order.
"""

# Redis 7.0 has no listpack encoding for lists and sets, and has a different embstr length limit.
REDIS_7_ENCODINGS = {
    (b"list", b"listpack"): b"quicklist",
    (b"set", b"listpack"): b"hashtable",
    (b"string", b"raw"): b"embstr",
}
NOT_IN_PAYLOADS = (b"radix-tree-", b"idmp-", b"iids-", b"pids-")
"""Prefixes of the XINFO STREAM fields that describe the memory layout or idempotent producers."""

REDIS_8_ENCODINGS = {(b"string", b"raw"): b"embstr"}


@attrs.frozen
class Target:
    """A reference server, with a map from our encodings to the ones that it uses instead."""

    server: Server
    encodings: dict[tuple[bytes, bytes], bytes]
    has_field_expiry: bool


@pytest.fixture(scope="module")
def subject(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A pycluster node with DEBUG enabled."""
    with start_subject(tmp_path_factory.mktemp("subject"), enable_debug_command="yes") as server:
        yield server


@pytest.fixture(scope="module")
def valkey(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """Valkey 9.1 with DEBUG enabled."""
    with start_oracle(tmp_path_factory.mktemp("valkey"), enable_debug_command="yes") as server:
        yield Target(server, {}, has_field_expiry=True)


@pytest.fixture(scope="module")
def redis(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """The system's Redis, 7.0 or later, with DEBUG enabled."""
    with start_redis(tmp_path_factory.mktemp("redis"), enable_debug_command="yes") as server:
        yield Target(server, REDIS_7_ENCODINGS, has_field_expiry=False)


@pytest.fixture(scope="module")
def redis_88(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Target]:
    """Redis 8.8 with DEBUG enabled."""
    with start_redis(
        tmp_path_factory.mktemp("redis-8.8"), redis_88_program(), enable_debug_command="yes"
    ) as server:
        yield Target(server, REDIS_8_ENCODINGS, has_field_expiry=True)


@pytest.fixture(params=["valkey", *(["redis"] if shutil.which("redis-server") else []), "redis_88"])
def target(request: pytest.FixtureRequest) -> Target:
    """Each reference server in turn."""
    found: Target = request.getfixturevalue(request.param)
    return found


def repeat_to_length(word: bytes, length: int) -> bytes:
    """Repeat ``word`` to fill ``length`` bytes. The result compresses well if ``word`` is short."""
    return (word * (length // max(1, len(word)) + 1))[:length]


texts = st.one_of(
    st.binary(max_size=12),
    st.integers(-(2**63), 2**63 - 1).map(lambda value: b"%d" % value),
    st.integers(-300, 300).map(lambda value: b"%d" % value),
    st.builds(
        repeat_to_length,
        st.binary(min_size=1, max_size=4),
        st.sampled_from([19, 20, 21, 63, 64, 65, 127, 200]),
    ),
    st.builds(
        repeat_to_length, st.binary(min_size=1, max_size=40), st.sampled_from([300, 4_095, 4_096, 17_000])
    ),
)
counts = st.sampled_from([1, 2, 5, 30, 127, 128, 129, 300, 513])
scores = st.one_of(
    st.integers(-(2**53), 2**53),
    st.floats(allow_nan=False),
    st.sampled_from([float("inf"), float("-inf"), 0.1, 1e17, 5e18, -1.5e300, 5e-324]),
).map(lambda score: repr(score).encode())


def numbered(prefix: bytes, count: int) -> list[bytes]:
    """Return ``count`` distinct short strings, which are integers if the prefix is empty or numeric."""
    return [b"%s%d" % (prefix, number) for number in range(count)]


prefixes = st.sampled_from([b"", b"-", b"7000", b"-70000", b"700000000000", b"m", b"longer than a few:"])
members = st.one_of(st.lists(texts, min_size=1, max_size=20), st.builds(numbered, prefixes, counts))


def pairs(names: list[bytes], values: list[bytes]) -> list[bytes]:
    """Interleave names and values, cycling through the values as needed."""
    return [word for index, name in enumerate(names) for word in (name, values[index % len(values)])]


some_values = st.lists(texts, min_size=1, max_size=5)
strings = texts.map(lambda text: [(b"SET", KEY, text)])
lists = st.lists(texts, min_size=1, max_size=5).flatmap(
    lambda words: counts.map(lambda count: [(b"RPUSH", KEY, *words)] * (1 + count // len(words)))
)
sets = members.map(lambda words: [(b"SADD", KEY, *words)])
hashes = st.builds(lambda names, values: [(b"HSET", KEY, *pairs(names, values))], members, some_values)
sorted_sets = st.builds(
    lambda names, values: [
        (
            b"ZADD",
            KEY,
            *(word for score, name in zip(values * 600, names, strict=False) for word in (score, name)),
        )
    ],
    members,
    st.lists(scores, min_size=1, max_size=7),
)


@st.composite
def streams(draw: st.DrawFn) -> list[Argv]:
    """Generate a stream with deleted entries and consumer groups that have read part of it."""
    count = draw(counts)
    names = draw(st.lists(texts, min_size=1, max_size=3))
    commands: list[Argv] = [
        (b"XADD", KEY, b"%d-%d" % (1 + number // 3, number), *pairs(names, [b"%d" % number, *names]))
        for number in range(1, 1 + count)
    ]
    deleted = draw(st.lists(st.integers(1, count), max_size=5))
    commands += [(b"XDEL", KEY, b"%d-%d" % (1 + number // 3, number)) for number in deleted]
    if draw(st.booleans()):
        commands.append((b"XTRIM", KEY, b"MAXLEN", b"%d" % draw(st.integers(0, count))))
    # Redis 8.8 clamps a group's entries-read to the number of entries ever added. Valkey does not.
    read = (b"ENTRIESREAD", b"%d" % min(3, count))
    for group in draw(st.lists(st.sampled_from([b"g", b"h", b"1"]), unique=True)):
        start = draw(st.sampled_from([b"0", b"$", b"3-7"]))
        commands.append((b"XGROUP", b"CREATE", KEY, group, start, *draw(st.sampled_from([(), read]))))
        commands.append((b"XGROUP", b"CREATECONSUMER", KEY, group, b"idle"))
        for reader in draw(st.lists(st.sampled_from([b"one", b"two"]), max_size=3)):
            some = b"%d" % draw(st.integers(1, 40))
            commands.append((b"XREADGROUP", b"GROUP", group, reader, b"COUNT", some, b"STREAMS", KEY, b">"))
        commands.append((b"XACK", KEY, group, b"1-2", b"2-3"))
    return commands


values = st.one_of(strings, lists, sets, hashes, sorted_sets, streams())


def build(wire: Wire, commands: list[Argv]) -> None:
    """Flush the server, run the commands, and assert that they succeed."""
    for reply in wire.exchange([(b"FLUSHALL",), *commands]):
        assert not reply.is_error, reply.raw


def describe_key(wire: Wire, encodings: dict[tuple[bytes, bytes], bytes]) -> list[bytes]:
    """Return the properties to compare: type, encoding, contents and, for a stream, its groups."""
    kind = wire.call(b"TYPE", KEY).text
    encoding = wire.call(b"OBJECT", b"ENCODING", KEY).text
    properties = [kind, encodings.get((kind, encoding), encoding)]
    if kind == b"zset":
        # Redis 7.0 formats scores differently, which also changes its digests.
        scored = [frame.text for frame in wire.call(b"ZRANGE", KEY, b"0", b"-1", b"WITHSCORES")]
        properties += [
            name + struct.pack("d", float(score))
            for name, score in zip(scored[::2], scored[1::2], strict=True)
        ]
    else:
        properties.append(wire.call(b"DEBUG", b"DIGEST-VALUE", KEY).raw)
    if kind == b"stream":
        # Skip the memory layout, which is implementation-specific, and consumer times, which keep changing.
        info = without_redis_8_fields(wire.call(b"XINFO", b"STREAM", KEY))
        fields = dict(zip(info.items[::2], info.items[1::2], strict=True))
        properties += [fields[name].raw for name in fields if not name.text.startswith(NOT_IN_PAYLOADS)]
        for group in wire.call(b"XINFO", b"GROUPS", KEY):
            name = group.items[1].text
            # `lag` is not in a payload. We compute it as Valkey does, which can differ from Redis 8.8.
            properties.append(
                group.raw.rpartition(b"$3\r\nlag\r\n")[0] if encodings is REDIS_8_ENCODINGS else group.raw
            )
            properties.append(wire.call(b"XPENDING", KEY, name).raw)
            properties += [
                consumer.items[1].raw + consumer.items[3].raw
                for consumer in wire.call(b"XINFO", b"CONSUMERS", KEY, name)
            ]
    return properties


def restore(source: Wire, target: Wire, ttl_ms: int = 0) -> None:
    """Copy the key from ``source`` to ``target`` with DUMP and RESTORE."""
    payload = source.call(b"DUMP", KEY).text
    reply = target.call(b"RESTORE", KEY, b"%d" % ttl_ms, payload)
    assert reply.raw == b"+OK\r\n", (reply.raw, payload[:200])


def test_reference_servers_restore_our_payloads(subject: Server, target: Target) -> None:
    with subject.connect() as ours, target.server.connect() as theirs:

        @example_settings(60)
        @given(commands=values, compress=st.sampled_from([b"yes", b"no"]))
        @example(commands=[(b"RPUSH", KEY, b"x" * 20_000, b"y", b"z" * 9_000)], compress=b"yes")
        @example(commands=[(b"SADD", KEY, *numbered(b"", 3_000))], compress=b"no")
        def check(commands: list[Argv], compress: bytes) -> None:
            build(ours, [(b"CONFIG", b"SET", b"rdbcompression", compress), *commands])
            build(theirs, [])
            restore(ours, theirs)
            assert describe_key(theirs, target.encodings) == describe_key(ours, target.encodings)

        check()


def test_reference_server_payloads_can_be_restored(subject: Server, target: Target) -> None:
    with subject.connect() as ours, target.server.connect() as theirs:

        @example_settings(60)
        @given(commands=values)
        def check(commands: list[Argv]) -> None:
            build(ours, [])
            build(theirs, commands)
            restore(theirs, ours)
            assert describe_key(theirs, target.encodings) == describe_key(ours, target.encodings)

        check()


def test_ordered_encoding_payloads_match_valkey_byte_for_byte(subject: Server, valkey: Target) -> None:
    with subject.connect() as ours, valkey.server.connect() as theirs:
        uncompressed: Argv = (b"CONFIG", b"SET", b"rdbcompression", b"no")

        @example_settings(60)
        @given(commands=values)
        def check(commands: list[Argv]) -> None:
            build(ours, [uncompressed, *commands])
            build(theirs, [uncompressed, *commands])
            our_payload, their_payload = ours.call(b"DUMP", KEY).text, theirs.call(b"DUMP", KEY).text
            assert describe_key(ours, {}) == describe_key(theirs, {})
            if our_payload[0] == HASH_LISTPACK and len(our_payload) > ORDERED_HASH_BYTES_MAX:
                assert sorted(our_payload[:-FOOTER_BYTES]) == sorted(their_payload[:-FOOTER_BYTES])
            elif our_payload[0] in SAME_BYTES_TYPES:
                assert our_payload[:-FOOTER_BYTES] == their_payload[:-FOOTER_BYTES]

        check()


def test_hash_field_expiry_survives_dump_and_restore(subject: Server, valkey: Target) -> None:
    names = numbered(b"f", 200)
    far_ms = b"4000000000123"
    with subject.connect() as ours, valkey.server.connect() as theirs:
        build(ours, [(b"HSET", KEY, *pairs(names, [b"v", b"1"]))])
        ours.call(b"HPEXPIREAT", KEY, far_ms, b"FIELDS", b"100", *names[:100])
        build(theirs, [])
        restore(ours, theirs)
        query = (b"HPEXPIRETIME", KEY, b"FIELDS", b"200", *names)
        times = [reply.raw for reply in theirs.call(*query)]
        assert times == [b":%s\r\n" % far_ms] * 100 + [b":-1\r\n"] * 100
        assert describe_key(theirs, {}) == describe_key(ours, {})


def test_restored_key_keeps_its_ttl(subject: Server, target: Target) -> None:
    with subject.connect() as ours, target.server.connect() as theirs:
        build(ours, [(b"SET", KEY, b"v", b"PX", b"5000000")])
        build(theirs, [])
        restore(ours, theirs, ttl_ms=int(ours.call(b"PTTL", KEY).text))
        assert 4_900_000 < int(theirs.call(b"PTTL", KEY).text) <= 5_000_000


def test_debug_digest_matches_valkey(subject: Server, valkey: Target) -> None:
    with subject.connect() as ours, valkey.server.connect() as theirs:

        @example_settings(60)
        @given(
            entries=st.lists(
                st.tuples(st.sampled_from([b"a", b"b", b"\xff" * 300]), st.sampled_from([b"0", b"9"]), values)
            ),
            expires=st.booleans(),
        )
        def check(entries: list[tuple[bytes, bytes, list[Argv]]], expires: bool) -> None:
            commands: list[Argv] = []
            for key, db, value_commands in entries:
                commands += [(b"SELECT", db), (b"DEL", key)]
                commands += [tuple(key if word is KEY else word for word in argv) for argv in value_commands]
                commands += [(b"EXPIRE", key, b"1000")] if expires else []
            for wire in (ours, theirs):
                build(wire, [*commands, (b"SELECT", b"0")])
            assert ours.call(b"DEBUG", b"DIGEST").raw == theirs.call(b"DEBUG", b"DIGEST").raw

        check()
