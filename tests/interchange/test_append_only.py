"""AOF interoperability with Redis and Valkey in both directions, and handling of corrupt or truncated
files.
"""

import json
import re
import shutil
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest
from differential.server import Server, start_oracle, start_redis, start_subject
from differential.wire import Argv
from interchange.aof_helpers import AOF_DIR, digest, rewrite, run, start_with_aof
from support.programs import require_program
from support.redis88 import redis_88_program
from support.waiting import wait_until

STARTERS: dict[str, Callable[..., Server]] = {"valkey": start_oracle, "redis": start_redis}
WRITES: list[Argv] = [
    (b"SET", b"text", b"hello"),
    (b"SET", b"number", b"12345"),
    (b"SET", b"volatile", b"x", b"PXAT", b"4000000000000"),
    (b"APPEND", b"text", b" world\r\n\x00"),
    (b"RPUSH", b"list", *(b"%d" % number for number in range(300))),
    (b"LPOP", b"list"),
    (b"SADD", b"set", b"a", b"b", b"c"),
    (b"SADD", b"integers", b"1", b"2", b"3"),
    (b"HSET", b"hash", *(b"%d" % number for number in range(400))),
    (b"SELECT", b"3"),
    (b"ZADD", b"zset", b"1.5", b"a", b"-inf", b"b"),
    (b"XADD", b"stream", b"5-1", b"field", b"value"),
    (b"XGROUP", b"CREATE", b"stream", b"group", b"0"),
    (b"XREADGROUP", b"GROUP", b"group", b"consumer", b"STREAMS", b"stream", b">"),
    (b"SPOP", b"set"),
    (b"MULTI",),
    (b"INCR", b"counter"),
    (b"INCR", b"counter"),
    (b"EXEC",),
    (b"SELECT", b"0"),
    (b"SPOP", b"set"),
    (b"EXPIRE", b"number", b"100000"),
    (b"RENAME", b"hash", b"renamed"),
]
MORE_WRITES: list[Argv] = [(b"SELECT", b"2"), (b"SET", b"more", b"1"), (b"LPUSH", b"list", b"x")]


@pytest.fixture(params=["valkey", *(["redis"] if shutil.which("redis-server") else [])])
def start_real(request: pytest.FixtureRequest) -> Callable[..., Server]:
    """The start function of each reference server."""
    return STARTERS[request.param]


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    """The server's data directory."""
    path = tmp_path / "data"
    path.mkdir()
    return path


def stop_cleanly(server: Server) -> None:
    """Send SIGTERM and assert that the server exits cleanly."""
    server.process.terminate()
    assert server.process.wait(20) == 0


NO_RDB_PREAMBLE = {"aof_use_rdb_preamble": "no", "aof_timestamp_enabled": "yes"}


@pytest.mark.gate_cases("valkey-False-options0", "valkey-True-options1", "redis-True-options2")
@pytest.mark.parametrize(("rewritten", "options"), [(False, {}), (True, {}), (True, NO_RDB_PREAMBLE)])
def test_aof_is_interchangeable_with_the_reference_servers(
    start_real: Callable[..., Server], folder: Path, rewritten: bool, options: dict[str, str]
) -> None:
    held = None
    rounds = [
        (start_subject, WRITES),
        (start_real, MORE_WRITES),
        (start_subject, MORE_WRITES),
        (start_real, MORE_WRITES),
    ]
    for start, commands in rounds:
        server = start_with_aof(start, folder, **options)
        try:
            assert held is None or digest(server) == held, server.name
            run(server, commands)
            if rewritten:
                rewrite(server)
                run(server, MORE_WRITES)
            held = digest(server)
            stop_cleanly(server)
        finally:
            server.stop()


def test_legacy_single_file_aof_is_upgraded_to_base_file(
    start_real: Callable[..., Server], folder: Path, tmp_path: Path
) -> None:
    old = b"*3\r\n$3\r\nSET\r\n$3\r\nold\r\n$1\r\n1\r\n" * 3
    digests = []
    for start, data_dir in [(start_real, tmp_path / "there"), (start_subject, folder)]:
        data_dir.mkdir(exist_ok=True)
        (data_dir / "appendonly.aof").write_bytes(old)
        server = start_with_aof(start, data_dir)
        digests.append(digest(server))
        server.stop()
        names = sorted(path.name for path in (data_dir / AOF_DIR).iterdir())
        assert names == ["appendonly.aof", "appendonly.aof.1.incr.aof", "appendonly.aof.manifest"]
        manifest = (data_dir / AOF_DIR / "appendonly.aof.manifest").read_text()
        assert manifest.startswith("file appendonly.aof seq 1 type b\n")
    assert digests[0] == digests[1]


def test_redis_check_aof_accepts_our_files(folder: Path) -> None:
    server = start_with_aof(start_subject, folder)
    run(server, WRITES)
    rewrite(server)
    run(server, MORE_WRITES)
    server.stop()
    manifest = folder / AOF_DIR / "appendonly.aof.manifest"
    checked = subprocess.run(
        [require_program("redis-check-aof"), str(manifest)], capture_output=True, text=True, check=False
    )
    assert checked.returncode == 0
    assert "All AOF files and manifest are valid" in checked.stdout


def test_aof_with_timestamps_can_be_truncated_to_a_point_in_time(folder: Path) -> None:
    path = folder / AOF_DIR / "appendonly.aof.1.incr.aof"

    def timestamps() -> list[int]:
        return [int(second) for second in re.findall(rb"#TS:(\d+)\r\n", path.read_bytes())]

    server = start_with_aof(start_subject, folder, aof_timestamp_enabled="yes")
    with server.connect() as wire:
        wire.call(b"SET", b"early", b"1")
        early = digest(server)
        wait_until(lambda: len(timestamps()) > 0, "the first timestamp annotation")
        wait_until(lambda: time.time() >= timestamps()[0] + 1, "the next second")
        wire.call(b"SET", b"late", b"1")
    server.stop()
    first, *_, last = timestamps()
    checked = subprocess.run(
        [sys.executable, "-m", "pycluster.supervisor", "check", "--json", str(path)],
        capture_output=True,
        check=True,
        timeout=60,
    )
    assert json.loads(checked.stdout)["files"][0]["seconds"] == [first, last]
    manifest = folder / AOF_DIR / "appendonly.aof.manifest"
    cut = subprocess.run(
        [require_program("redis-check-aof"), "--truncate-to-timestamp", str(first), str(manifest)],
        capture_output=True,
        text=True,
        check=False,
    )
    assert "Successfully truncated" in cut.stdout
    restarted = start_with_aof(start_subject, folder)
    try:
        assert digest(restarted) == early
    finally:
        restarted.stop()


def test_corrupt_aof_aborts_startup_with_file_name_and_offset(folder: Path) -> None:
    server = start_with_aof(start_subject, folder)
    run(server, WRITES)
    server.stop()
    path = folder / AOF_DIR / "appendonly.aof.1.incr.aof"
    content = bytearray(path.read_bytes())
    content[content.index(b"RPUSH") - 3] = ord("9")
    path.write_bytes(content)
    args = ["-m", "pycluster.supervisor", "node", "--port", "0", "--appendonly", "yes"]
    refused = subprocess.run(
        [sys.executable, *args], cwd=folder, capture_output=True, text=True, check=False, timeout=60
    )
    assert refused.returncode == 1
    assert path.name in refused.stderr
    assert " at offset " in refused.stderr
    assert path.read_bytes() == bytes(content)


@pytest.mark.parametrize(
    ("command", "reason"),
    [
        (b"ARSET a 1 x", "ARSET on key a can't be run: pycluster has no arrays"),
        (b"SELECT 2000", "SELECT can't be run: only 16 databases are configured"),
    ],
)
def test_unsupported_command_in_aof_aborts_startup_and_leaves_file_intact(
    folder: Path, command: bytes, reason: str
) -> None:
    server = start_with_aof(start_subject, folder)
    run(server, WRITES)
    server.stop()
    path = folder / AOF_DIR / "appendonly.aof.1.incr.aof"
    args = command.split()
    original = path.read_bytes()
    content = original + b"*%d\r\n" % len(args) + b"".join(b"$%d\r\n%s\r\n" % (len(arg), arg) for arg in args)
    content += b"*3\r\n$3\r\nSET\r\n$4\r\ntext\r\n$5\r\nother\r\n"
    path.write_bytes(content)
    start = [sys.executable, "-m", "pycluster.supervisor", "node", "--port", "0", "--appendonly", "yes"]
    refused = subprocess.run(start, cwd=folder, capture_output=True, text=True, check=False, timeout=60)
    assert refused.returncode == 1
    assert f"at offset {len(original)} of the append only file" in refused.stderr
    assert reason in refused.stderr
    assert "--fix" not in refused.stderr
    assert path.read_bytes() == content


def test_high_database_numbers_survive_aof_round_trip(
    start_real: Callable[..., Server], folder: Path
) -> None:
    held = None
    for start in (start_subject, start_real, start_subject):
        server = start_with_aof(start, folder, databases="65536")
        try:
            assert held is None or digest(server) == held, server.name
            run(
                server,
                [(b"SELECT", b"65535"), (b"APPEND", b"k", b"v"), (b"SELECT", b"2000"), (b"INCR", b"n")],
            )
            rewrite(server)
            run(server, [(b"SELECT", b"65535"), (b"APPEND", b"k", b"v")])
            held = digest(server)
            stop_cleanly(server)
        finally:
            server.stop()


def test_aof_check_reports_and_fixes_a_truncated_command(folder: Path) -> None:
    server = start_with_aof(start_subject, folder)
    run(server, WRITES)
    server.stop()
    manifest = folder / AOF_DIR / "appendonly.aof.manifest"
    path = folder / AOF_DIR / "appendonly.aof.1.incr.aof"
    original = path.read_bytes()
    path.write_bytes(original + b"*2\r\n$3\r\nDEL\r\n$4\r\nte")

    def check(*args: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "pycluster.supervisor", "check", str(manifest), *args]
        return subprocess.run(command, capture_output=True, text=True, check=False, timeout=60)

    found = check()
    assert found.returncode == 1
    assert f"valid up to offset {len(original)}: the file ends in the middle of a command" in found.stdout
    assert check("--fix").returncode == 0
    assert path.read_bytes() == original
    assert check().returncode == 0


def test_waitaof_matches_valkey(folder: Path, tmp_path: Path) -> None:
    replies = []
    for start, data_dir in [(start_oracle, tmp_path / "there"), (start_subject, folder)]:
        server = start_with_aof(start, data_dir)
        try:
            with server.connect() as wire:
                wire.call(b"SET", b"k", b"v")
                calls = [
                    (b"WAITAOF", b"1", b"0", b"0"),
                    (b"WAITAOF", b"1", b"1", b"50"),
                    (b"WAITAOF", b"0", b"0", b"0"),
                    (b"WAITAOF", b"2", b"0", b"0"),
                    (b"WAITAOF", b"1", b"-1", b"0"),
                    (b"WAITAOF", b"1", b"0", b"-1"),
                    (b"WAITAOF", b"1", b"0", b"soon"),
                    (b"CONFIG", b"SET", b"appendonly", b"no"),
                    (b"WAITAOF", b"1", b"0", b"0"),
                ]
                replies.append([wire.call(*args).raw for args in calls])
        finally:
            server.stop()
    assert replies[0] == replies[1]
    assert replies[1][:2] == [b"*2\r\n:1\r\n:0\r\n", b"*2\r\n:1\r\n:0\r\n"]


def test_stream_aof_is_interchangeable_with_redis_8(folder: Path) -> None:
    program = redis_88_program()

    def start_redis_88(folder: Path, **options: str) -> Server:
        return start_redis(folder, program, **options)

    first = [
        *((b"XADD", b"s", b"%d-0" % number, b"n", b"%d" % number) for number in range(1, 9)),
        (b"XGROUP", b"CREATE", b"s", b"g", b"0"),
        (b"XREADGROUP", b"GROUP", b"g", b"c", b"COUNT", b"6", b"STREAMS", b"s", b">"),
        (b"XACK", b"s", b"g", b"2-0"),
        (b"XNACK", b"s", b"g", b"FAIL", b"IDS", b"2", b"6-0", b"4-0"),
        (b"XADD", b"s", b"IDMP", b"me", b"1", b"*", b"n", b"9"),
        (b"XADD", b"s", b"IDMP", b"me", b"1", b"*", b"n", b"9"),
    ]
    second = [
        (b"XTRIM", b"s", b"MAXLEN", b"7", b"ACKED"),
        (b"XNACK", b"s", b"g", b"FATAL", b"IDS", b"1", b"5-0"),
        (b"XADD", b"s", b"IDMP", b"me", b"1", b"*", b"n", b"9"),
        (b"XREADGROUP", b"GROUP", b"g", b"d", b"COUNT", b"1", b"CLAIM", b"100000", b"STREAMS", b"s", b">"),
    ]

    def held(server: Server) -> list[object]:
        with server.connect() as wire:
            pending = wire.call(b"XPENDING", b"s", b"g", b"-", b"+", b"100")
            entries = wire.call(b"XRANGE", b"s", b"-", b"+")
        return [entries.raw, *((entry.items[0], entry.items[1], entry.items[3]) for entry in pending)]

    before = None
    rounds = [(start_redis_88, first), (start_subject, second), (start_redis_88, second), (start_subject, [])]
    for start, commands in rounds:
        server = start_with_aof(start, folder, **NO_RDB_PREAMBLE)
        try:
            assert before is None or held(server) == before, server.name
            run(server, commands)
            rewrite(server)
            run(server, commands[-1:])
            before = held(server)
            stop_cleanly(server)
        finally:
            server.stop()
