"""Whether a process is responsive, judged by its scheduler state and its heartbeat page."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import pytest
from support.waiting import wait_until

from pycluster.bus.runner.watched_process import WatchedProcess
from pycluster.files.heartbeat_page import HeartbeatPage
from pycluster.runtime.processes import ProcessIdentity

NAMES = b"get\nset\ndebug\n"


class Node:
    """A dummy process with a heartbeat page that the test writes."""

    def __init__(self, words):
        self.process = subprocess.Popen(words)
        self.page = os.memfd_create("page")
        os.write(self.page, bytes(64) + NAMES)
        identity = ProcessIdentity.of(self.process.pid)
        assert identity is not None
        self.watched = WatchedProcess(identity, HeartbeatPage(os.getpid(), self.page))

    def sign(self, turns, command, stream_end=0, counted_end=0):
        """Write these values to the heartbeat page."""
        numbers = (turns, command, stream_end, counted_end)
        os.pwrite(self.page, b"".join(number.to_bytes(8, sys.byteorder) for number in numbers), 0)

    def close(self):
        """Kill the process and release the page."""
        self.process.kill()
        self.process.wait()
        self.watched.close()
        os.close(self.page)


@pytest.fixture
def sleeping():
    node = Node(["sleep", "600"])
    # While it starts, the process uses the CPU and may wait for the disk, so it counts as busy.
    stat = Path(f"/proc/{node.process.pid}/stat")
    wait_until(lambda: stat.read_text().split()[1:3] == ["(sleep)", "S"], "the process sleeps")
    yield node
    node.close()


@pytest.fixture
def computing():
    node = Node([sys.executable, "-c", "while True: pass"])
    yield node
    node.close()


def test_who_sleeps_because_nothing_is_to_be_done_gets_on(sleeping):
    sleeping.sign(4, 0)
    assert [sleeping.watched.is_responsive() for _ in range(3)] == [True] * 3


def test_a_stopped_process_does_not_get_on(sleeping):
    sleeping.process.send_signal(signal.SIGSTOP)
    os.waitpid(sleeping.process.pid, os.WUNTRACED)
    assert not sleeping.watched.is_responsive()


def test_who_hangs_in_a_turn_does_not_get_on(sleeping):
    sleeping.sign(5, 1)
    assert sleeping.watched.is_responsive()
    sleeping.watched.is_responsive()
    assert not sleeping.watched.is_responsive()
    sleeping.sign(7, 1)
    assert sleeping.watched.is_responsive()


def test_a_slow_command_that_uses_the_processor_is_no_hang(computing):
    computing.sign(5, 3)
    for _ in range(3):
        ticks = computing.watched.process.cpu_ticks()
        wait_until(lambda: computing.watched.process.cpu_ticks() > ticks, "a clock tick")  # noqa: B023
        assert computing.watched.is_responsive()


def test_the_command_and_the_stream_can_be_read_when_the_process_has_ended(sleeping):
    sleeping.sign(5, 3, 99, 90)
    sleeping.process.kill()
    sleeping.process.wait()
    signs = sleeping.watched.read_heartbeat()
    assert (signs.command, signs.replication_offset, signs.up_to_date_offset) == ("debug", 99, 90)


def test_a_page_that_was_given_back_is_read_no_more(sleeping):
    sleeping.sign(turns=2, command=0)
    assert sleeping.watched.read_heartbeat() is not None
    sleeping.watched.close()
    assert sleeping.watched.read_heartbeat() is None
