"""Value compression changes no reply, and its background work is invisible to clients."""

from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack

import pytest
from differential.compare import load_rules
from differential.examples import example_settings
from differential.pair import Pair
from differential.sequences import sequences
from differential.server import Server, start_oracle, start_subject
from differential.values import KEYS
from differential.wire import Argv, Frame
from hypothesis import given
from hypothesis import strategies as st
from support.compression import Compression, Records
from support.shrinking import ShrinkingLimit

RECORDS = Records("differential")
# An `embstr`, a record, a value that is decompressed on the heap, a large reply and the largest size.
VALUES = [b"abcd" * 10, *map(RECORDS.text, (500, 5_000, 20_000, 128 << 10))]
SAMPLES: Argv = (b"MSET", *(arg for number in range(300) for arg in (b"%d" % number, RECORDS.record())))
SAMPLE_COUNT = len(SAMPLES) // 2

# `K` is a key of the command's own, which holds the value `V`. `N` is a new key, and `W` another value.
VALKEY_COMMANDS = [
    *("GET K", "MGET K N K", "GETDEL K", "GETSET K W", "STRLEN K", "GETEX K EXAT 4102444800"),
    *("GETEX K PERSIST", "GETRANGE K 3 30", "GETRANGE K -17000 -2", "SUBSTR K 0 -1", "LCS K short IDX"),
    *("APPEND K W", "APPEND K x", "SETRANGE K 7 W", "SETRANGE K 0 x", "SETRANGE K 140000 x"),
    *("SET K W GET", "SET K W KEEPTTL", "SET K W NX GET", "SET K W IFEQ V", "SET K 1 IFEQ W", "SET K 1"),
    *("SETNX K W", "SETEX K 100000 W", "PSETEX K 100000000 W", "MSET K W N V", "MSETNX N V", "MSETEX 1 N V"),
    *("DELIFEQ K V", "DELIFEQ K W", "INCR K", "DECR K", "INCRBY K 2", "DECRBY K 2", "INCRBYFLOAT K 1.5"),
    *("GETBIT K 250", "SETBIT K 9 0", "BITCOUNT K", "BITCOUNT K 5 -9 BIT", "BITPOS K 0 20", "BITOP NOT N K"),
    *("BITOP XOR K K short", "BITFIELD K INCRBY u8 16 1 GET i16 200", "BITFIELD_RO K GET u32 100"),
    *("PFADD K a", "PFCOUNT K", "PFMERGE N K", "RPUSH K a", "TYPE K", "SORT list BY nosort GET K*"),
    *("COPY K N", "COPY K K DB 1", "MOVE K 1", "RENAME K N", "RENAME K N-with-a-much-longer-name", "DEL K"),
    *("UNLINK K", "EXPIREAT K 4102444800", "OBJECT REFCOUNT K", "DEBUG DIGEST-VALUE K"),
    "EVAL return{redis.call('APPEND',KEYS[1],ARGV[1]),redis.call('GET',KEYS[1])} 1 K W",
]
OTHER_COMMANDS = [
    *("DIGEST K", "DELEX K IFEQ V", "DELEX K IFNE V", "DELEX K IFDNE 0000000000000000", "SET K W IFNE V"),
    *("SET K W IFDNE 0000000000000000 GET", "INCREX K", "GETORLOCK K lock 100000", "DUMP K"),
]
"""The commands that Valkey lacks, and `DUMP`, whose payload must keep its bytes."""

Change = Callable[[Compression], None]
CHANGES: Sequence[Change] = (Compression.rotate, Compression.switch_off_and_on)


def _running(server: Server) -> Iterator[Server]:
    yield server
    server.stop()


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """The node under test. The `compression` fixture switches its compression on."""
    yield from _running(start_subject(tmp_path_factory.mktemp("node"), enable_debug_command="yes"))


@pytest.fixture(scope="module")
def uncompressed(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    yield from _running(start_subject(tmp_path_factory.mktemp("uncompressed"), enable_debug_command="yes"))


@pytest.fixture(scope="module")
def valkey(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    yield from _running(start_oracle(tmp_path_factory.mktemp("valkey"), enable_debug_command="yes"))


@pytest.fixture
def compression(node: Server) -> Iterator[Compression]:
    with node.connect() as wire:
        compression = Compression(wire)
        compression.switch_on()
        yield compression


def reset(pair: Pair) -> None:
    """Flush both servers, and store samples for a dictionary in a database that the tests do not read."""
    pair.reset()
    pair.compare([(b"SELECT", b"7"), SAMPLES])


def test_command_lists_cover_all_string_and_bitmap_commands(node: Server) -> None:
    with node.connect() as wire:
        categories = wire.exchange([(b"ACL", b"CAT", b"string"), (b"ACL", b"CAT", b"bitmap")])
    covered = {line.split()[0].lower().encode() for line in VALKEY_COMMANDS + OTHER_COMMANDS}
    assert {name.text for names in categories for name in names} <= covered


@pytest.mark.gate_cases("valkey-40", "valkey-20000", "valkey-131072", "uncompressed-500", "uncompressed-5000")
@pytest.mark.parametrize("value", VALUES, ids=len)
@pytest.mark.parametrize(
    ("oracle_name", "lines"),
    [("valkey", VALKEY_COMMANDS), ("uncompressed", OTHER_COMMANDS)],
    ids=["valkey", "uncompressed"],
)
def test_every_command_treats_a_compressed_value_like_a_plain_one(
    node: Server,
    compression: Compression,
    request: pytest.FixtureRequest,
    oracle_name: str,
    lines: list[str],
    value: bytes,
) -> None:
    pair = Pair(node, request.getfixturevalue(oracle_name), load_rules())
    keys = [b"key:%d" % number for number in range(len(lines))]
    commands = [_expand(line, key, value) for line, key in zip(lines, keys, strict=True)]
    reset(pair)
    # `SORT` reads the key that the list's empty element completes.
    pair.compare([(b"SET", b"short", b"abc"), (b"RPUSH", b"list", b""), *((b"SET", k, value) for k in keys)])
    compression.rotate()
    assert compression.compressed_count() == SAMPLE_COUNT + len(keys)
    pair.compare(commands)
    # The passes also compress the values that the commands have edited, which must keep their encoding.
    for change in CHANGES:
        change(compression)
        pair.compare([(b"SELECT", b"7"), (b"MGET", *SAMPLES[1::2])])


def _expand(line: str, key: bytes, value: bytes) -> Argv:
    def argument(word: str) -> bytes:
        if word == "K*" or word.startswith("N-"):
            return key + word[1:].encode()
        return {"K": key, "N": key + b":new", "V": value, "W": VALUES[1][::-1]}.get(word, word.encode())

    return tuple(map(argument, line.split()))


def test_digests_match_valkey_which_restores_the_dump_payloads(
    node: Server, valkey: Server, compression: Compression
) -> None:
    pair = Pair(node, valkey, load_rules())
    # The last value is a number, which `INCRBYFLOAT` must parse.
    values = [*VALUES, b"1." + b"0" * 200]
    keys = [b"key:%d" % len(value) for value in values]
    reset(pair)
    pair.compare([(b"SET", key, value) for key, value in zip(keys, values, strict=True)])
    for change in CHANGES:
        change(compression)
        assert compression.compressed_count() == SAMPLE_COUNT + len(keys)
        pair.compare([(b"DEBUG", b"DIGEST")])
    payloads = [compression.wire.call(b"DUMP", key).text for key in keys]
    pair.compare([(b"RESTORE", b"copy:%d" % index, b"0", each) for index, each in enumerate(payloads)])
    assert compression.compressed_count() == SAMPLE_COUNT + 2 * len(keys)
    pair.compare([(b"INCRBYFLOAT", keys[-1], b"0.5"), (b"DEBUG", b"DIGEST")])


def test_generated_sequences_match_valkey(
    node: Server, valkey: Server, compression: Compression, supported: frozenset[str]
) -> None:
    pair, shrinking = Pair(node, valkey, load_rules()), ShrinkingLimit()
    larger = dict(zip([b"x", b"hello world", b"\x00\x01\xff", b"line\r\nfeed"], VALUES, strict=False))
    fill = [(b"SET", key, VALUES[index % len(larger)]) for index, key in enumerate(KEYS)]

    def compare(commands: list[Argv], change: Change) -> None:
        # `LCS` needs quadratic time.
        commands = [tuple(larger.get(arg, arg) for arg in argv) for argv in commands if argv[0] != b"LCS"]
        reset(pair)
        pair.compare(fill)
        compression.rotate()
        assert compression.compressed_count() == SAMPLE_COUNT + len(KEYS)
        pair.compare(commands[::2])
        change(compression)
        pair.compare(commands[1::2])

    @example_settings(90)
    @given(
        commands=st.one_of([sequences(group, supported) for group in ("string", "bitmap", "generic")]),
        change=st.sampled_from(CHANGES),
    )
    def check(commands: list[Argv], change: Change) -> None:
        shrinking.run((tuple(commands), change), lambda: compare(commands, change))

    check()


@pytest.mark.parametrize("change", [*CHANGES, Compression.switch_off], ids=lambda change: change.__name__)
def test_background_pass_is_not_a_write(
    node: Server, valkey: Server, compression: Compression, change: Change
) -> None:
    """`WATCH`, tracking, keyspace events and the unsaved changes react only to the later `APPEND`."""
    pair = Pair(node, valkey, load_rules())
    keys = [b"key:%d" % len(value) for value in VALUES]
    reset(pair)
    pair.compare([(b"SET", key, value) for key, value in zip(keys, VALUES, strict=True)])
    compression.rotate()
    assert compression.compressed_count() == SAMPLE_COUNT + len(keys)

    def observe(server: Server, meanwhile: Callable[[], None]) -> list[Frame]:
        with ExitStack() as stack:
            reader, broadcast, subscriber = (stack.enter_context(server.connect(resp=3)) for _ in range(3))
            stack.callback(reader.call, b"CONFIG", b"SET", b"notify-keyspace-events", b"")
            reader.call(b"CONFIG", b"SET", b"notify-keyspace-events", b"KEAnm")
            subscriber.exchange_raw(b"PSUBSCRIBE *\r\nPING\r\n", 1)
            broadcast.call(b"CLIENT", b"TRACKING", b"ON", b"BCAST")
            reader.exchange([(b"CLIENT", b"TRACKING", b"ON"), (b"WATCH", *keys), (b"MGET", *keys)])
            meanwhile()
            frames = reader.exchange([(b"MULTI",), (b"APPEND", keys[1], b"x"), (b"EXEC",)])
            for wire in (reader, broadcast, subscriber):
                # The second reply follows the invalidations that are sent at the end of an iteration.
                frames += [wire.call(b"PING"), wire.call(b"PING"), *wire.pushes]
            return frames

    unsaved = compression.info()["rdb_changes_since_last_save"]
    assert observe(node, lambda: change(compression)) == observe(valkey, lambda: None)
    assert compression.info()["rdb_changes_since_last_save"] == unsaved + 1


@pytest.mark.parametrize(
    ("policy", "field"), [(b"allkeys-lru", b"IDLETIME"), (b"allkeys-lfu", b"FREQ")], ids=["lru", "lfu"]
)
def test_background_pass_is_not_an_access(compression: Compression, policy: bytes, field: bytes) -> None:
    wire = compression.wire
    settings = (b"CONFIG", b"SET", b"maxmemory-policy", policy, b"lfu-decay-time", b"0")
    *_, payload = wire.exchange([(b"FLUSHALL",), settings, SAMPLES, (b"DUMP", b"0")])
    wire.call(b"RESTORE", b"key", b"0", payload.text, field, b"200")
    before = compression.info()
    for change in CHANGES:
        change(compression)
        assert compression.compressed_count() == SAMPLE_COUNT + 1
    after = compression.info()
    found = int(wire.call(b"OBJECT", field, b"key").text)
    wire.call(b"CONFIG", b"SET", b"maxmemory-policy", b"noeviction", b"lfu-decay-time", b"1")
    assert found >= 199 if field == b"IDLETIME" else found == 200
    assert after["keyspace_hits"] == before["keyspace_hits"]
