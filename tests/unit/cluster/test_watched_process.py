"""Whether a process is responsive, judged by its scheduler state and its heartbeat page."""

import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest
from support.waiting import wait_until
from unit.cluster.plans import incarnation_of

from pycluster.bus.runner.watched_process import WatchedProcess
from pycluster.cluster.controller.progress import Activity
from pycluster.runtime import clock
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.shared_state.heartbeat_page import HeartbeatPage

COMMAND_NAMES = b"get\nset\ndebug\n"


class FakeNode:
    """A dummy process with a heartbeat page that the test writes."""

    def __init__(self, argv):
        self.process = subprocess.Popen(argv)
        self.page, path = tempfile.mkstemp()
        Path(path).unlink()
        os.write(self.page, bytes(64) + COMMAND_NAMES)
        identity = ProcessIdentity.from_pid(self.process.pid)
        assert identity is not None
        self.watched = WatchedProcess(identity, HeartbeatPage(os.getpid(), self.page))

    def write_heartbeat(self, turns, command, replication_offset=0, up_to_date_offset=0, is_finished=0):
        """Write these values to the heartbeat page."""
        numbers = (turns, command, replication_offset, up_to_date_offset, is_finished)
        os.pwrite(self.page, b"".join(number.to_bytes(8, sys.byteorder) for number in numbers), 0)

    def is_responsive(self):
        """Sample the process, and return whether it has made progress."""
        return self.watched.check_activity(interval_ms=200) is Activity.PROGRESS

    def suspend(self):
        """Stop the process, and wait until it has left the CPU."""
        self.process.send_signal(signal.SIGSTOP)
        os.waitpid(self.process.pid, os.WUNTRACED)
        wait_until(lambda: not self.is_responsive(), "two samples without progress")

    def close(self):
        """Kill the process and release the page."""
        self.process.kill()
        self.process.wait()
        self.watched.close()
        os.close(self.page)


@pytest.fixture
def sleeping():
    node = FakeNode(["sleep", "600"])
    # While it starts, the process uses the CPU and may wait for the disk, so it counts as busy.
    stat = Path(f"/proc/{node.process.pid}/stat")
    wait_until(lambda: stat.read_text().split()[1:3] == ["(sleep)", "S"], "the process to sleep")
    yield node
    node.close()


@pytest.fixture
def computing():
    node = FakeNode([sys.executable, "-c", "while True: pass"])
    yield node
    node.close()


def test_idle_process_is_responsive(sleeping):
    sleeping.write_heartbeat(4, 0)
    assert [sleeping.is_responsive() for _ in range(3)] == [True] * 3


def test_stopped_process_is_unresponsive(sleeping):
    sleeping.suspend()
    assert not sleeping.is_responsive()


def test_stopped_process_that_has_run_since_the_last_sample_is_responsive(sleeping):
    sleeping.suspend()
    switches = sleeping.watched.process.context_switches()
    sleeping.process.send_signal(signal.SIGCONT)
    wait_until(lambda: sleeping.watched.process.context_switches() > switches, "the process to run")
    sleeping.process.send_signal(signal.SIGSTOP)
    os.waitpid(sleeping.process.pid, os.WUNTRACED)
    assert sleeping.is_responsive()


def test_endless_background_work_is_unresponsive(computing, monkeypatch):
    computing.write_heartbeat(5, 0)
    assert computing.is_responsive()
    monkeypatch.setattr("pycluster.cluster.controller.progress.BACKGROUND_STEP_MS_MAX", 0)
    assert not computing.is_responsive()


def test_process_stuck_in_an_event_loop_iteration_is_unresponsive(sleeping):
    sleeping.write_heartbeat(5, 1)
    assert sleeping.is_responsive()
    sleeping.is_responsive()
    assert not sleeping.is_responsive()
    sleeping.write_heartbeat(7, 1)
    assert sleeping.is_responsive()


def test_hung_main_thread_is_unresponsive_although_another_thread_is_busy():
    program = "import threading\nthreading.Thread(target=exec, args=['while True: pass']).start()"
    node = FakeNode([sys.executable, "-c", program])

    def total_ticks():
        return sum(map(int, Path(f"/proc/{node.process.pid}/stat").read_text().split()[13:15]))

    def is_unresponsive_while_busy():
        node.is_responsive()
        ticks = total_ticks()
        wait_until(lambda: total_ticks() > ticks + 2, "clock ticks")
        return not node.is_responsive()

    try:
        node.write_heartbeat(5, 3)
        wait_until(is_unresponsive_while_busy, "the main thread to wait for the other thread")
    finally:
        node.close()


@pytest.mark.parametrize("command", [3, 0], ids=["command", "background work"])
def test_slow_iteration_that_uses_cpu_is_responsive(computing, command):
    computing.write_heartbeat(5, command)
    for _ in range(3):
        ticks = computing.watched.process.cpu_ticks()
        wait_until(lambda: computing.watched.process.cpu_ticks() > ticks, "a clock tick")  # noqa: B023
        assert computing.is_responsive()


def test_heartbeat_page_is_readable_after_the_process_has_exited(sleeping):
    sleeping.write_heartbeat(5, 3, 99, 90)
    sleeping.process.kill()
    sleeping.process.wait()
    heartbeat = sleeping.watched.read_heartbeat()
    assert (heartbeat.command, heartbeat.replication_offset, heartbeat.up_to_date_offset) == ("debug", 99, 90)


def test_exit_is_not_attributed_to_a_finished_command(sleeping):
    sleeping.write_heartbeat(5, 3)
    assert sleeping.watched.read_heartbeat().running_command == "debug"
    sleeping.write_heartbeat(5, 3, is_finished=1)
    assert sleeping.watched.read_heartbeat().running_command == ""


def test_final_position_uses_the_offset_of_the_node_if_the_bus_has_only_an_old_sample(sleeping):
    sleeping.write_heartbeat(2, 0, 10, 0)
    assert sleeping.is_responsive()
    sleeping.write_heartbeat(4, 0, 99, 90)
    end = sleeping.watched.final_offsets(incarnation_of(0))
    assert (end.offset, end.up_to_date_offset) == (99, 90)


@pytest.mark.parametrize("check_times_ms", [(0,), (0, 3_000)], ids=["exit first", "check first"])
def test_final_position_requires_the_writes_from_just_before_a_stall_of_the_host(
    sleeping, monkeypatch, check_times_ms
):
    sleeping.write_heartbeat(2, 0, 10, 0)
    for now_ms in check_times_ms:
        monkeypatch.setattr(clock, "boottime_ms", lambda now_ms=now_ms: now_ms)
        sleeping.is_responsive()
        sleeping.write_heartbeat(4, 0, 11, 0)
    monkeypatch.setattr(clock, "boottime_ms", lambda: 3_100)
    assert sleeping.watched.final_offsets(incarnation_of(0)).up_to_date_offset == 11


def test_closed_page_returns_no_heartbeat(sleeping):
    sleeping.write_heartbeat(turns=2, command=0)
    assert sleeping.watched.read_heartbeat() is not None
    sleeping.watched.close()
    assert sleeping.watched.read_heartbeat() is None
