"""Logs that cannot be written neither block their process nor lose lines silently."""

import logging
import os
import re
import subprocess
import sys
import threading
from collections.abc import Sequence
from pathlib import Path

import pytest

from pycluster.runtime.reporting import line_queue
from pycluster.runtime.reporting.line_queue import LineQueue
from pycluster.runtime.reporting.log_file import DescriptorHandler


@pytest.mark.parametrize("is_blocking", [True, False])
def test_full_pipe_drops_the_oldest_lines_and_reports_their_number(monkeypatch, is_blocking):
    monkeypatch.setattr(line_queue, "QUEUE_BYTES_MAX", 10_000)
    reader, writer = os.pipe()
    os.set_blocking(writer, is_blocking)
    handler, count = DescriptorHandler(writer), 500
    for number in range(count):
        handler.handle(logging.makeLogRecord({"msg": f"{number:01000}"}))
    expected = 0
    with os.fdopen(reader) as lines, os.fdopen(writer):
        while expected < count:
            line = lines.readline()
            if notice := re.match(r"dropped (\d+) log lines", line):
                expected += int(notice[1])
                dropped_until = expected
            else:
                assert int(line) == expected
                expected += 1
        handler.flush()
    assert 0 < dropped_until < expected == count


def test_lines_of_failed_writes_are_reported_by_the_next_successful_write():
    written = []

    def write(lines: Sequence[bytes], dropped_count: int) -> None:
        if lines[0] == b"lost":
            raise OSError("the disk is full")
        written.append((*lines, dropped_count))

    queue = LineQueue(write)
    for line in (b"lost", b"lost", b"first", b"second"):
        queue.put(line)
        queue.flush()
    assert written == [(b"first", 2), (b"second", 0)]


def test_flush_gives_up_on_a_blocked_write():
    is_unblocked = threading.Event()
    written: list[bytes] = []

    def write(lines: Sequence[bytes], _dropped_count: int) -> None:
        is_unblocked.wait()
        written.extend(lines)

    queue = LineQueue(write, flush_timeout_s=0.01)
    queue.put(b"line")
    queue.flush()
    assert not written
    is_unblocked.set()


def test_flush_waits_until_the_thread_has_exited():
    queue = LineQueue(lambda _lines, _dropped_count: threads.append(threading.get_ident()))
    threads: list[int] = []
    for _ in range(50):
        queue.put(b"line")
        queue.flush()
        assert threads.pop() not in sys._current_frames()


FORK_AND_CRASH = """
import logging, os, sys, threading, time
from pathlib import Path
from pycluster.runtime.reporting import logs

logs.setup("test", file=Path(sys.argv[1]))
write, is_forked = os.write, threading.Event()
os.write = lambda *args: is_forked.wait() and (time.sleep(0.05) or write(*args))
logging.info("first")
logging.info("second")
name = "parent" if os.fork() else "child"
is_forked = is_forked if name == "parent" else threading.Event()
is_forked.set()
if name == "parent":
    os.wait()
logging.info(name)
raise RuntimeError
"""


def test_each_line_is_written_once_across_a_fork_and_a_crash(tmp_path: Path) -> None:
    path = tmp_path / "test.log"
    # The program forks while its log thread is blocked, on purpose.
    argv = [sys.executable, "-W", "ignore:This process:DeprecationWarning", "-c", FORK_AND_CRASH]
    subprocess.run([*argv, path], capture_output=True, check=False)
    messages = sorted(line.split()[-1] for line in path.read_text().splitlines())
    assert messages == ["child", "first", "parent", "second"]
