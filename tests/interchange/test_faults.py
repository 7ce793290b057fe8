"""After a crash, a full disk or both, every acknowledged write survives and the node keeps serving."""

import random
import select
import subprocess
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from differential.server import Server, start_subject, subject_command
from differential.wire import Wire, encode
from interchange.aof_helpers import digest, info, start_with_aof
from support.ports import free_port
from support.waiting import wait_until

from pycluster.chaos.disks import fill_disk, mounted_tmpfs

WRITERS = 8
KILLS = 4
DISK_BYTES = 6 << 20
DISK_FULL_ERROR = b"-MISCONF Errors writing to the AOF file: No space left on device\r\n"


def write_until_killed(server: Server, acknowledged: list[int], index: int) -> None:
    """Increment a counter until the server dies, recording the last acknowledged value."""
    with server.connect() as wire:
        while (reply := wire.call(b"INCR", b"counter:%d" % index)).kind == b":":
            acknowledged[index] = int(reply.raw[1:])


def save_until_killed(server: Server) -> None:
    """Keep an RDB save or AOF rewrite running until the server dies."""
    with server.connect() as wire:
        while not wire.closed:
            wire.exchange([(b"BGSAVE",), (b"BGREWRITEAOF",)])


def kill_during_load(folder: Path, options: dict[str, str]) -> None:
    """Start a node and kill it as soon as it sends any reply."""
    port = free_port()
    process = subprocess.Popen(subject_command(port, options), cwd=folder, stderr=subprocess.DEVNULL)

    def responds() -> bool:
        with Wire(port) as wire:
            return bool(wire.call(b"PING").kind)

    try:
        wait_until(responds, "the first reply")
    finally:
        process.kill()
        process.wait()


def test_acknowledged_writes_survive_repeated_crashes(tmp_path: Path) -> None:
    rng = random.Random(9)
    acknowledged = [0] * WRITERS
    options = {"appendfsync": "always", "auto_aof_rewrite_min_size": "20kb"}
    for kill in range(KILLS):
        server = start_with_aof(start_subject, tmp_path, **options)
        with server.connect() as wire:
            if kill == 0:
                # Add enough data for snapshots and loading to take a while.
                wire.call(b"DEBUG", b"POPULATE", b"50000", b"key", b"100")
                wire.call(b"BGREWRITEAOF")
            for index, count in enumerate(acknowledged):
                held = int(wire.call(b"INCR", b"counter:%d" % index).raw[1:]) - 1
                # One more increment may have been persisted without its reply being sent.
                assert count <= held <= count + 1
                acknowledged[index] = held + 1
        threads = [
            threading.Thread(target=write_until_killed, args=(server, acknowledged, index))
            for index in range(WRITERS)
        ]
        threads.append(threading.Thread(target=save_until_killed, args=(server,)))
        for thread in threads:
            thread.start()
        enough = sum(acknowledged) + rng.randrange(100, 2_000)
        wait_until(lambda enough=enough: sum(acknowledged) > enough, "enough acknowledged writes")  # type: ignore[misc]
        server.process.kill()
        for thread in threads:
            thread.join()
        server.process.wait()
        kill_during_load(tmp_path, {"appendonly": "yes"})


@pytest.fixture
def small_disk(tmp_path: Path) -> Iterator[Path]:
    """A small tmpfs that is nearly full until its ``ballast`` file is deleted."""
    folder = tmp_path / "disk"
    with ExitStack() as stack:
        try:
            stack.enter_context(mounted_tmpfs(folder, DISK_BYTES))
        except OSError as exc:
            pytest.skip(f"cannot mount a tmpfs: {exc}")
        (folder / "ballast").write_bytes(bytes(DISK_BYTES - (1 << 20)))
        yield folder


def assert_survives_crash(expected_digest: bytes, server: Server, restart: Callable[[], Server]) -> None:
    """Kill the server, restart it on the same files, and assert that the digest is unchanged."""
    server.process.kill()
    server.process.wait()
    restarted = restart()
    try:
        assert digest(restarted) == expected_digest
    finally:
        restarted.stop()


@pytest.mark.parametrize("appendfsync", ["always", "everysec"])
def test_full_disk_rejects_writes_until_space_is_freed(
    tmp_path: Path, small_disk: Path, appendfsync: str
) -> None:
    options = {"dir": str(small_disk), "appendfsync": appendfsync}
    server = start_with_aof(start_subject, tmp_path, **options)
    try:
        with server.connect() as wire, server.connect() as other:
            assert wire.call(b"SET", b"before", b"1").raw == b"+OK\r\n"
            # A rewrite would make compressible values fit.
            for number in range(20):
                other.send_raw(encode([b"SET", b"large:%d" % number, random.randbytes(100_000)]))
            wait_until(lambda: info(wire, "aof_last_write_status") == "err", "the AOF write to fail")
            for command in [(b"SET", b"k", b"v"), (b"PING",)]:
                assert wire.call(*command).raw == DISK_FULL_ERROR
            assert wire.call(b"GET", b"before").raw == b"$1\r\n1\r\n"
            (small_disk / "ballast").unlink()
            wait_until(
                lambda: wire.call(b"SET", b"after", b"1").raw == b"+OK\r\n", "writes to be accepted again"
            )
            assert info(wire, "aof_last_write_status") == "ok"
            # Writes that ran before the error was detected get their replies now, in order.
            assert {reply.raw for reply in other.frames(20)} <= {b"+OK\r\n", DISK_FULL_ERROR}
            wait_until(lambda: info(wire, "aof_buffer_length") == "0", "the AOF buffer to drain")
            held = digest(server)
        assert_survives_crash(held, server, lambda: start_with_aof(start_subject, tmp_path, **options))
    finally:
        server.stop()


def overwrite(wire: Wire, total_bytes: int) -> None:
    """Log about this many bytes while the data stays at 20 kB. Every write must succeed."""
    for _ in range(total_bytes // 20_000):
        assert wire.call(b"SET", b"job", random.randbytes(20_000)).raw == b"+OK\r\n"


def test_log_of_a_small_dataset_is_rewritten_before_it_fills_the_disk(
    tmp_path: Path, small_disk: Path
) -> None:
    (small_disk / "ballast").unlink()
    # Under `always`, the writes cannot outrun the thread that measures the free space.
    options = {"dir": str(small_disk), "appendfsync": "always"}
    with start_with_aof(start_subject, tmp_path, **options) as server:
        with server.connect() as wire:
            overwrite(wire, 3 * DISK_BYTES)
            held = digest(server)
        assert_survives_crash(held, server, lambda: start_with_aof(start_subject, tmp_path, **options))


def test_rewrite_ends_a_write_error_on_a_disk_that_stays_full(tmp_path: Path, small_disk: Path) -> None:
    (small_disk / "ballast").unlink()
    options = {"dir": str(small_disk), "appendfsync": "always", "auto_aof_rewrite_percentage": "0"}
    with start_with_aof(start_subject, tmp_path, **options) as server:
        with server.connect() as wire, server.connect() as other:
            overwrite(wire, 2 << 20)
            fill_disk(small_disk / "ballast")
            other.send_raw(encode([b"SET", b"job", b"last" * 5_000]))
            wait_until(lambda: wire.call(b"PING").raw == DISK_FULL_ERROR, "the AOF write to fail")
            assert info(wire, "aof_rewrites") == "0"
            wire.call(b"CONFIG", b"SET", b"auto-aof-rewrite-percentage", b"100")
            assert other.frames(1)[0].raw == b"+OK\r\n"
            wait_until(lambda: wire.call(b"SET", b"after", b"1").raw == b"+OK\r\n", "writes to be accepted")
            held = digest(server)
        assert_survives_crash(held, server, lambda: start_with_aof(start_subject, tmp_path, **options))


def test_writes_that_everysec_has_acknowledged_survive_a_crash_on_a_full_disk(
    tmp_path: Path, small_disk: Path
) -> None:
    options = {"dir": str(small_disk), "appendfsync": "everysec"}
    with start_with_aof(start_subject, tmp_path, **options) as server:
        with server.connect() as wire:

            def is_refused() -> bool:
                reply = wire.call(b"RPUSH", b"jobs", random.randbytes(50_000))
                wait_until(lambda: info(wire, "aof_buffer_length") == "0", "the write to reach the file")
                return reply.raw == DISK_FULL_ERROR

            assert not is_refused()
            fill_disk(small_disk / "filler")
            wait_until(is_refused, "writes to be refused")
            held = digest(server)
        assert_survives_crash(held, server, lambda: start_with_aof(start_subject, tmp_path, **options))


@pytest.mark.parametrize("is_freed", [False, True], ids=["crash", "freed"])
def test_write_beyond_the_allocated_space_is_answered_only_once_it_fits(
    tmp_path: Path, small_disk: Path, is_freed: bool
) -> None:
    # A rewrite would make the compressible value fit.
    options = {"dir": str(small_disk), "appendfsync": "everysec", "auto_aof_rewrite_percentage": "0"}
    with start_with_aof(start_subject, tmp_path, **options) as server:
        with server.connect() as wire, server.connect() as writer:
            fill_disk(small_disk / "filler")
            # The script logs 2 MB in the same batch as the small write.
            burst = b"redis.call('SET', 'large', string.rep('x', 2e6)) return 7"
            writer.send_raw(encode([b"SET", b"small", b"1"]) + encode([b"EVAL", burst, b"0"]))
            assert writer.frames(1)[0].raw == b"+OK\r\n"
            wait_until(lambda: info(wire, "aof_last_write_status") == "err", "the AOF write to fail")
            assert wire.call(b"SET", b"k", b"v").raw == DISK_FULL_ERROR
            assert wire.call(b"STRLEN", b"large").raw == b":2000000\r\n"
            assert not select.select([writer], [], [], 0)[0]
            if is_freed:
                (small_disk / "ballast").unlink()
                assert writer.frames(1)[0].raw == b":7\r\n"
            server.process.kill()
            server.process.wait()
        # On a full disk, the restarted server would answer PING with MISCONF.
        (small_disk / "filler").unlink()
        with start_with_aof(start_subject, tmp_path, **options) as restarted, restarted.connect() as wire:
            assert wire.call(b"GET", b"small").raw == b"$1\r\n1\r\n"


def fill(wire: Wire) -> None:
    """Store more data than the disk has free space for, using only a few bytes of commands."""
    wire.call(b"CONFIG", b"SET", b"rdbcompression", b"no")
    for number in range(30):
        wire.call(b"SETRANGE", b"key:%d" % number, b"65535", b"x")


@pytest.mark.extended("test_full_disk_rejects_writes_until_save_succeeds")
def test_save_on_full_disk_rejects_writes_until_automatic_retry_succeeds(
    tmp_path: Path, small_disk: Path
) -> None:
    options = {"dir": str(small_disk), "enable_debug_command": "yes"}
    with start_subject(tmp_path, save="1 1", **options) as server:
        with server.connect() as wire:
            fill(wire)
            wait_until(lambda: info(wire, "rdb_last_bgsave_status") == "err", "the background save to fail")
            assert wire.call(b"SET", b"k", b"v").raw.startswith(b"-MISCONF ")
            assert wire.call(b"STRLEN", b"key:1").raw == b":65536\r\n"
            held = digest(server)
            (small_disk / "ballast").unlink()
            wait_until(lambda: info(wire, "rdb_last_bgsave_status") == "ok", "the next save to succeed")
            assert wire.call(b"DEL", b"nosuchkey").raw == b":0\r\n"
        assert_survives_crash(held, server, lambda: start_subject(tmp_path, **options))


@pytest.mark.parametrize("has_space", [False, True])
def test_aof_rewrite_on_full_disk_loses_no_data(tmp_path: Path, small_disk: Path, has_space: bool) -> None:
    options = {"dir": str(small_disk), "appendfsync": "always"}
    server = start_with_aof(start_subject, tmp_path, **options)
    try:
        with server.connect() as wire:
            fill(wire)
            if has_space:
                (small_disk / "ballast").unlink()
            wire.call(b"BGREWRITEAOF")
            wait_until(lambda: info(wire, "aof_rewrite_in_progress") == "0", "the AOF rewrite to finish")
            assert info(wire, "aof_last_bgrewrite_status") == ("ok" if has_space else "err")
            # The AOF is on the same disk, so it may also have run out of space briefly.
            wait_until(lambda: wire.call(b"INCR", b"counter").kind == b":", "writes to be accepted again")
            held = digest(server)
        assert_survives_crash(held, server, lambda: start_with_aof(start_subject, tmp_path, **options))
    finally:
        server.stop()
