"""RDB files saved by a node load in Redis and Valkey, and a failed save never leaves a partial file."""

import math
import resource
import shutil
import signal
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

import pytest
from differential.server import Server, start_oracle, start_redis, start_subject
from differential.wire import Wire
from support.waiting import wait_until

FAR_MS = b"4102444800000"


def sample_strings(count: int, prefix: str = "") -> list[bytes]:
    """Return distinct strings: integers of all sizes, short and long text, and some that compress well."""
    strings = [
        str(7**index).encode() if index % 3 else f"{prefix}text {index} ".encode() * (index % 40 + 1)
        for index in range(count)
    ]
    return [word + prefix.encode() for word in strings]


def fill(wire: Wire) -> None:
    """Store small and large values of every type and encoding, with and without expiry, in two databases."""
    calls: list[tuple[bytes, ...]] = [
        (b"SET", b"int", b"12345"),
        (b"SET", b"int64", b"-9223372036854775808"),
        (b"SET", b"embedded", b"a text"),
        (b"SET", b"", b"empty key"),
        (b"SET", b"raw", b"compressible " * 100),
        (b"SET", b"long", bytes(range(256)) * 1_000),
        (b"APPEND", b"appended", b"in place"),
        (b"SET", b"expiring", b"value", b"PXAT", FAR_MS),
        (b"PFADD", b"hyperloglog", *sample_strings(50)),
        (b"SETBIT", b"bits", b"100000", b"1"),
        (b"GEOADD", b"places", b"13.36", b"38.11", b"Palermo", b"15.08", b"37.50", b"Catania"),
    ]
    for name, count in ((b"small", 5), (b"middle", 300), (b"large", 5_000)):
        members = sample_strings(count, name.decode())
        pairs = [word for index, member in enumerate(members) for word in (member, str(index).encode())]
        scored = [word for index, member in enumerate(members) for word in (f"{index / 8}".encode(), member)]
        calls += [
            (b"RPUSH", name + b":list", *members),
            (b"SADD", name + b":set", *members),
            (b"SADD", name + b":intset", *(str(index * index).encode() for index in range(count))),
            (b"HSET", name + b":hash", *pairs),
            (b"ZADD", name + b":sorted set", *scored),
            (b"PEXPIREAT", name + b":set", FAR_MS),
            *(
                (b"XADD", name + b":stream", f"{index + 1}-1".encode(), b"field", member)
                for index, member in enumerate(members[:600])
            ),
            (b"XGROUP", b"CREATE", name + b":stream", b"group", b"0"),
            (
                b"XREADGROUP",
                b"GROUP",
                b"group",
                b"consumer",
                b"COUNT",
                b"3",
                b"STREAMS",
                name + b":stream",
                b">",
            ),
            (b"XDEL", name + b":stream", b"2-1"),
        ]
    calls += [(b"SELECT", b"9"), (b"SET", b"in nine", b"value", b"PXAT", FAR_MS), (b"SELECT", b"0")]
    for call in calls:
        assert not wire.call(*call).is_error, call[:2]


def contents(wire: Wire, db: int) -> dict[bytes, tuple[object, ...]]:
    """Return the type, encoding, expiry and value digest of every key."""
    wire.call(b"SELECT", str(db).encode())
    found: dict[bytes, tuple[object, ...]] = {}
    for key in wire.call(b"KEYS", b"*"):
        name = key.text
        found[name] = (
            wire.call(b"TYPE", name).raw,
            wire.call(b"OBJECT", b"ENCODING", name).raw,
            wire.call(b"PEXPIRETIME", name).raw,
            wire.call(b"DEBUG", b"DIGEST-VALUE", name).raw,
        )
    return found


@pytest.fixture
def node(tmp_path: Path) -> Iterator[Server]:
    """A node whose working directory is ``tmp_path``."""
    with start_subject(tmp_path, enable_debug_command="yes") as server:
        yield server


@pytest.mark.parametrize(
    "compress", [b"yes", pytest.param(b"no", marks=pytest.mark.extended("the same test with compression"))]
)
def test_redis_and_valkey_load_saved_rdb_file(node: Server, tmp_path: Path, compress: bytes) -> None:
    with node.connect() as wire:
        wire.call(b"CONFIG", b"SET", b"rdbcompression", compress)
        fill(wire)
        assert wire.call(b"SAVE").raw == b"+OK\r\n"
        ours = [contents(wire, db) for db in (0, 9)]
    dump = tmp_path / "dump.rdb"
    check = subprocess.run(["redis-check-rdb", str(dump)], capture_output=True, text=True, check=False)
    assert "RDB looks OK" in check.stdout, check.stdout
    assert check.returncode == 0
    for name, start in (("valkey", start_oracle), ("redis", start_redis)):
        folder = tmp_path / name
        folder.mkdir()
        shutil.copy(dump, folder)
        reader = start(folder, enable_debug_command="yes")
        try:
            with reader.connect() as wire:
                for db, our_contents in zip((0, 9), ours, strict=True):
                    expected = our_contents
                    found = contents(wire, db)
                    if name == "redis":
                        # Ignore encodings: this Redis version has no listpack encoding for lists and sets.
                        found = {key: (*fields[:1], *fields[2:]) for key, fields in found.items()}
                        expected = {key: (*fields[:1], *fields[2:]) for key, fields in expected.items()}
                    different = [key for key in expected if found.get(key) != expected[key]]
                    assert [(key, found.get(key), expected[key]) for key in different] == []
                    assert found.keys() == expected.keys()
        finally:
            reader.stop()


def test_valkey_loads_saved_hash_field_expiry(node: Server, tmp_path: Path) -> None:
    with node.connect() as wire:
        wire.call(b"HSET", b"hash", b"a", b"1", b"b", b"2")
        wire.call(b"HPEXPIREAT", b"hash", FAR_MS, b"FIELDS", b"1", b"a")
        assert wire.call(b"SAVE").raw == b"+OK\r\n"
    folder = tmp_path / "valkey"
    folder.mkdir()
    shutil.copy(tmp_path / "dump.rdb", folder)
    with start_oracle(folder) as reader, reader.connect() as wire:
        expiries = wire.call(b"HPEXPIRETIME", b"hash", b"FIELDS", b"2", b"a", b"b")
        assert expiries.raw == b"*2\r\n:%s\r\n:-1\r\n" % FAR_MS


def test_crash_during_save_keeps_previous_rdb_file(tmp_path: Path) -> None:
    server = start_subject(tmp_path, image_cpu_share="1", enable_debug_command="yes")
    dump = tmp_path / "dump.rdb"
    with server.connect() as wire:
        wire.call(b"SET", b"old", b"value")
        assert wire.call(b"SAVE").raw == b"+OK\r\n"
        old = dump.read_bytes()
        wire.call(b"DEBUG", b"POPULATE", b"200000", b"key", b"500")
        assert wire.call(b"BGSAVE").raw == b"+Background saving started\r\n"
        temporary = tmp_path / f"temp-{server.pid}.rdb"
        while not temporary.exists() or not temporary.stat().st_size:
            wire.call(b"PING")
        server.process.send_signal(signal.SIGKILL)
        server.process.wait()
    assert dump.read_bytes() == old
    assert temporary.exists()
    with start_subject(tmp_path):
        assert not temporary.exists()


def test_full_disk_rejects_writes_until_save_succeeds(tmp_path: Path) -> None:
    with (
        start_subject(tmp_path, save="1000 1000", enable_debug_command="yes") as server,
        server.connect() as wire,
    ):
        wire.call(b"DEBUG", b"POPULATE", b"20000", b"key", b"500")
        wire.call(b"CONFIG", b"SET", b"rdbcompression", b"no")
        # Simulate a full disk with a file size limit, which needs no separate file system.
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (1 << 20, resource.RLIM_INFINITY))
        assert wire.call(b"SAVE").raw == b"-ERR\r\n"
        assert wire.call(b"SET", b"new", b"value").raw.startswith(b"-MISCONF ")
        assert wire.call(b"GET", b"new").is_null
        # The writer thread deletes the incomplete file asynchronously.
        wait_until(lambda: not list(tmp_path.glob("*.rdb")), "the incomplete file to be deleted")
        resource.prlimit(server.pid, resource.RLIMIT_FSIZE, (resource.RLIM_INFINITY,) * 2)
        assert wire.call(b"SAVE").raw == b"+OK\r\n"
        assert wire.call(b"SET", b"new", b"value").raw == b"+OK\r\n"


def test_shutdown_saves_if_save_points_are_configured(tmp_path: Path) -> None:
    dump = tmp_path / "dump.rdb"
    for stop, saved in ((b"SHUTDOWN", True), (b"SHUTDOWN NOSAVE", False), (b"", True)):
        dump.unlink(missing_ok=True)
        server = start_subject(tmp_path, save="1000 1000")
        with server.connect() as wire:
            wire.call(b"SET", b"key", b"value")
            if stop:
                wire.send_raw(stop + b"\r\n")
            else:
                server.process.terminate()
            assert server.process.wait(10) == 0
        assert dump.exists() == saved, stop


def test_bgsave_keeps_client_latency_low(node: Server) -> None:
    with node.connect() as wire:
        wire.call(b"DEBUG", b"POPULATE", b"300000", b"key", b"100")
        # Retry, because a busy machine also causes latency spikes, though not during every save.
        wait_until(lambda: _max_latency_during_save(wire) < 0.1, "a save without a latency spike")


def _max_latency_during_save(wire: Wire) -> float:
    """Return the maximum SET latency during a BGSAVE in seconds, or infinity if the save finished before any
    SET.
    """
    wire.call(b"BGSAVE")
    longest_s, count = 0.0, 0
    while b"rdb_bgsave_in_progress:1" in wire.call(b"INFO", b"persistence").text:
        for index in range(100):
            start_s = time.perf_counter()
            wire.call(b"SET", b"key:%d" % (count * 100 + index), b"new")
            longest_s = max(longest_s, time.perf_counter() - start_s)
        count += 1
    return longest_s if count else math.inf
