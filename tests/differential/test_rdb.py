"""pycluster loads RDB files and DUMP payloads from Redis and Valkey with every key intact."""

import shutil
import subprocess
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

import pytest
from differential.compare import without_redis_8_fields
from differential.pair import Pair
from differential.server import (
    Server,
    start_oracle,
    start_redis,
    start_subject,
    subject_command,
)
from differential.wire import Argv, Frame, Wire
from support.programs import require_program

FAR_FUTURE_MS = b"32503680000000"
Start = Callable[[Path], Server]


def _numbered(name: bytes, count: int, text: bytes = b"") -> list[bytes]:
    return [b"%b:%d%b" % (name, index, text) for index in range(count)]


def _pairs(name: bytes, count: int, text: bytes = b"") -> list[bytes]:
    return [word for index in range(count) for word in (b"%b:%d" % (name, index), b"%d%b" % (index, text))]


STRINGS: list[Argv] = [
    (b"SET", b"string", b"value"),
    (b"SET", b"", b"under the empty key"),
    (b"SET", b"empty", b""),
    *((b"SET", b"int:" + value, value) for value in (b"0", b"-1", b"127", b"-129", b"40000", b"-70000")),
    *((b"SET", b"int:" + value, value) for value in (b"3000000000", b"-9223372036854775808", b"007", b"-0")),
    (b"SET", b"compressible", b"abc" * 1_000),
    (b"SET", b"large", bytes(range(256)) * 300),
    (b"SET", b"binary\x00\xff\r\n", b"\x00\xff\r\n"),
    (b"SET", b"expiring", b"value", b"PXAT", FAR_FUTURE_MS),
    (b"APPEND", b"raw", b"appended"),
    (b"PFADD", b"hyperloglog", *_numbered(b"element", 300)),
    (b"SELECT", b"9"),
    (b"SET", b"in another database", b"value"),
    (b"SELECT", b"0"),
]
COLLECTIONS: list[Argv] = [
    (b"RPUSH", b"list", b"a", b"", b"-1", b"12", b"300", b"70000", b"-9223372036854775808", b"x" * 100),
    (b"RPUSH", b"list of nodes", *_numbered(b"element", 400, b"x" * 200)),
    (b"LPUSH", b"list from the left", *_numbered(b"element", 2_000)),
    (b"RPUSH", b"list with a plain node", b"a", b"y" * 20_000, b"b", b"z" * 9_000),
    (b"SADD", b"intset", b"-5", b"0", b"70000", b"3000000000"),
    (b"SADD", b"set", b"a", b"b", b"1", b""),
    (b"SADD", b"large set", *_numbered(b"member", 500)),
    (b"SADD", b"large set of integers", *(b"%d" % index for index in range(700))),
    (b"SADD", b"set with a long member", b"a", b"m" * 100),
    (b"ZADD", b"zset", b"1", b"a", b"-2.5", b"b", b"inf", b"c", b"-inf", b"d", b"0.1", b"e", b"1", b"aa"),
    (b"ZADD", b"large zset", *(word for index in range(400) for word in (b"%d.5" % index, b"m%d" % index))),
    (b"ZADD", b"zset with a long member", b"1", b"m" * 100, b"1e300", b"b"),
    (b"HSET", b"hash", b"a", b"1", b"", b"", b"name", b"two words"),
    (b"HSET", b"large hash", *_pairs(b"field", 700)),
    (b"HSET", b"hash with a long value", b"a", b"v" * 200, b"b", b"1"),
    (b"PEXPIREAT", b"hash", FAR_FUTURE_MS),
]
STREAMS: list[Argv] = [
    *(
        (b"XADD", b"stream", b"%d-1" % index, b"name", b"value", b"n", b"%d" % index)
        for index in range(1, 250)
    ),
    (b"XADD", b"stream", b"300-0", b"other", b"name"),
    (b"XDEL", b"stream", b"5-1", b"200-1"),
    (b"XGROUP", b"CREATE", b"stream", b"group", b"0"),
    (b"XREADGROUP", b"GROUP", b"group", b"first", b"COUNT", b"20", b"STREAMS", b"stream", b">"),
    (b"XREADGROUP", b"GROUP", b"group", b"second", b"COUNT", b"5", b"STREAMS", b"stream", b">"),
    (b"XACK", b"stream", b"group", b"1-1", b"22-1"),
    (b"XGROUP", b"CREATE", b"stream", b"at the end", b"$"),
    (b"XGROUP", b"CREATECONSUMER", b"stream", b"at the end", b"idle"),
    (b"XADD", b"empty stream", b"1-1", b"a", b"b"),
    (b"XDEL", b"empty stream", b"1-1"),
]
FIELDS: list[Argv] = [
    (b"HSET", b"hash with times", b"a", b"1", b"b", b"2"),
    (b"HPEXPIREAT", b"hash with times", FAR_FUTURE_MS, b"FIELDS", b"1", b"b"),
]
# The queries that describe a key of each type. None of them depends on hash table order.
QUERIES: Mapping[bytes, list[Callable[[bytes], Argv]]] = {
    b"string": [lambda key: (b"GET", key)],
    b"list": [lambda key: (b"LRANGE", key, b"0", b"-1"), lambda key: (b"LLEN", key)],
    b"set": [lambda key: (b"SORT", key, b"ALPHA"), lambda key: (b"SCARD", key)],
    b"zset": [lambda key: (b"ZRANGE", key, b"0", b"-1", b"WITHSCORES"), lambda key: (b"ZCARD", key)],
    b"hash": [lambda key: (b"HLEN", key)],
    b"stream": [
        lambda key: (b"XRANGE", key, b"-", b"+"),
        lambda key: (b"XINFO", b"STREAM", key),
        lambda key: (b"XINFO", b"GROUPS", key),
    ],
}


_ABOUT_ANY: list[Argv] = [(b"OBJECT", b"ENCODING"), (b"PEXPIRETIME",)]


def _keys(wire: Wire) -> list[bytes]:
    return sorted(frame.text for frame in wire.call(b"KEYS", b"*"))


def _describe(wire: Wire, key: bytes) -> list[object]:
    """Return the type, encoding, expiry and contents of a key."""
    kind = wire.call(b"TYPE", key).text
    results: list[object] = [
        kind,
        wire.call(b"OBJECT", b"ENCODING", key).raw,
        wire.call(b"PEXPIRETIME", key).raw,
    ]
    results += [without_redis_8_fields(wire.call(*query(key))).raw for query in QUERIES[kind]]
    if kind == b"hash":
        fields = list(wire.call(b"HGETALL", key))
        names = sorted(zip(fields[::2], fields[1::2], strict=True), key=lambda pair: pair[0].text)
        results += [(name.text, value.text) for name, value in names]
    if kind == b"stream":
        # Omit the idle time, which keeps increasing.
        pending = wire.call(b"XPENDING", key, b"group", b"-", b"+", b"100")
        results += [(entry.items[0].text, entry.items[1].text, entry.items[3].raw) for entry in pending.items]
    return results


def _fill(wire: Wire, commands: list[Argv]) -> None:
    for command in commands:
        reply = wire.call(*command)
        assert reply.kind != b"-", (command[:3], reply.raw)


def _check_same(one: Wire, other: Wire) -> None:
    for database in (b"0", b"9"):
        for wire in (one, other):
            assert wire.call(b"SELECT", database).raw == b"+OK\r\n"
        keys = _keys(one)
        assert _keys(other) == keys
        assert keys
        for key in keys:
            assert _describe(other, key) == _describe(one, key), key


@pytest.fixture(params=["Valkey", "Valkey without compression", "Redis"])
def filled(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[Server]:
    """A Valkey or Redis server populated with keys of every type and encoding."""
    if request.param == "Redis":
        require_program("redis-server")
        server = start_redis(tmp_path)
    else:
        server = start_oracle(tmp_path, rdbcompression="no" if "without" in request.param else "yes")
    try:
        with server.connect() as wire:
            _fill(wire, [*STRINGS, *COLLECTIONS, *STREAMS])
            if request.param != "Redis":
                _fill(wire, FIELDS)
        yield server
    finally:
        server.stop()


@pytest.fixture
def reloaded(filled: Server, tmp_path: Path) -> Iterator[Server]:
    """A Valkey server that has loaded the RDB file of ``filled``, as the reference for encodings after a
    load.
    """
    with filled.connect() as wire:
        assert wire.call(b"SAVE").raw == b"+OK\r\n"
    folder = tmp_path / "reloaded"
    folder.mkdir()
    shutil.copy(tmp_path / "dump.rdb", folder)
    with start_oracle(folder, enable_debug_command="yes") as server:
        yield server


def test_rdb_file_is_loaded_at_startup(reloaded: Server, tmp_path: Path) -> None:
    with (
        start_subject(tmp_path, enable_debug_command="yes") as subject,
        reloaded.connect() as theirs,
        subject.connect() as ours,
    ):
        # The server has replied to PING, so it has finished loading.
        info = ours.call(b"INFO", b"persistence").text
        assert b"loading:0" in info
        assert b"rdb_last_load_keys_expired:0" in info
        _check_same(theirs, ours)
        for wire in (ours, theirs):
            assert wire.call(b"SELECT", b"0").raw == b"+OK\r\n"
        for query in (
            (b"DEBUG", b"DIGEST"),
            (b"HPEXPIRETIME", b"hash with times", b"FIELDS", b"2", b"a", b"b"),
            (b"XINFO", b"STREAM", b"stream", b"FULL", b"COUNT", b"0"),
        ):
            assert without_redis_8_fields(ours.call(*query)).raw == theirs.call(*query).raw


def test_dump_payloads_are_restored_and_corrupt_ones_rejected(
    filled: Server, reloaded: Server, subject: Server
) -> None:
    with filled.connect() as source, reloaded.connect() as theirs, subject.connect() as ours:
        ours.call(b"FLUSHALL")
        for key in _keys(source):
            payload = source.call(b"DUMP", key).text
            expiry = source.call(b"PEXPIRETIME", key).head[1:-2]
            ttl = expiry if int(expiry) > 0 else b"0"
            assert ours.call(b"RESTORE", key, ttl, payload, b"ABSTTL").raw == b"+OK\r\n", key
            assert ours.call(b"RESTORE", key, b"0", payload).raw.startswith(b"-BUSYKEY")
            assert _describe(ours, key) == _describe(theirs, key), key
            # Corruption at any position is rejected and leaves the key unchanged.
            for offset in range(0, len(payload), max(1, len(payload) // 20)):
                damaged = payload[:offset] + bytes([payload[offset] ^ 1]) + payload[offset + 1 :]
                reply = ours.call(b"RESTORE", key, b"0", damaged, b"REPLACE")
                assert reply.raw == b"-ERR DUMP payload version or checksum are wrong\r\n"
        ours.call(b"FLUSHALL")


@pytest.mark.gate_cases("Valkey")
def test_corrupt_rdb_file_aborts_startup_with_file_name_and_offset(filled: Server, tmp_path: Path) -> None:
    with filled.connect() as theirs:
        assert theirs.call(b"SAVE").raw == b"+OK\r\n"
    filled.stop()
    path = tmp_path / "dump.rdb"
    original = path.read_bytes()
    bad_checksum = original[:-1] + bytes([original[-1] ^ 1])
    for data, part in ((original[:-9], "unexpected end of RDB data"), (bad_checksum, "checksum mismatch")):
        path.write_bytes(data)
        result = subprocess.run(subject_command(0), cwd=tmp_path, capture_output=True, text=True, timeout=60)
        assert result.returncode == 1
        last = result.stderr.splitlines()[-1]
        assert "cannot load dump.rdb" in last
        assert part in last
        assert "at offset" in last


def _dump(pair: Pair, *setup: Argv) -> Frame:
    with pair.oracle.connect() as wire:
        _fill(wire, [(b"FLUSHALL",), *setup])
        return wire.call(b"DUMP", b"key")


def test_restore_options_and_errors_match_valkey(pair: Pair) -> None:
    payload = _dump(pair, (b"SET", b"key", b"value")).text
    invalid: list[Argv] = [
        (b"RESTORE", b"key", b"0", payload, *options)
        for options in (
            (b"FOO",),
            (b"IDLETIME",),
            (b"IDLETIME", b"-1"),
            (b"IDLETIME", b"x"),
            (b"FREQ", b"256"),
            (b"FREQ", b"-1"),
            (b"FREQ", b"x"),
            (b"IDLETIME", b"5", b"FREQ", b"5"),
            (b"FREQ", b"5", b"IDLETIME", b"5"),
        )
    ]
    pair.check(
        [
            (b"FLUSHALL",),
            *invalid,
            (b"RESTORE", b"key", b"-1", payload),
            (b"RESTORE", b"key", b"x", payload),
            (b"RESTORE", b"key", b"0", b"short"),
            (b"RESTORE", b"key", b"0", payload[:-1] + b"?"),
            (b"RESTORE", b"key", b"0", payload),
            (b"RESTORE", b"key", b"x", payload),
            (b"RESTORE", b"key", b"0", payload),
            (b"RESTORE", b"key", b"0", payload, b"replace", b"idletime", b"1000"),
            (b"OBJECT", b"IDLETIME", b"key"),
            (b"RESTORE", b"key", b"1", payload, b"ABSTTL", b"REPLACE"),
            (b"EXISTS", b"key"),
            (b"RESTORE", b"key", b"9223372036854775807", payload),
            (b"EXISTS", b"key"),
            (b"RESTORE-ASKING", b"key", b"100000", payload),
            (b"GET", b"key"),
            (b"RESTORE",),
            (b"COMMAND", b"INFO", b"RESTORE", b"RESTORE-ASKING"),
        ]
    )


def test_newer_payload_version_is_restored_only_with_relaxed_version_check(pair: Pair) -> None:
    newer_payload = b"\x00\x03bar\xde\x00\x0fYUza\xd3\xec\xe0"
    pair.check(
        [
            (b"RESTORE", b"key", b"0", newer_payload),
            (b"CONFIG", b"SET", b"rdb-version-check", b"relaxed"),
            (b"RESTORE", b"key", b"0", newer_payload),
            (b"GET", b"key"),
            (b"RESTORE", b"key", b"0", newer_payload[:-1] + b"?", b"REPLACE"),
            (b"CONFIG", b"SET", b"rdb-version-check", b"strict"),
            (b"RESTORE", b"key", b"0", newer_payload, b"REPLACE"),
            (b"CONFIG", b"SET", b"rdb-version-check", b"other"),
        ]
    )
