"""Identifying processes by pid and start time, and stopping them."""

import os
import signal
import subprocess
import sys
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest
import trio
from support.waiting import wait_until

from pycluster.runtime.lifecycle import pidfds
from pycluster.runtime.lifecycle.processes import HAS_PIDFDS, ProcessIdentity
from pycluster.supervisor.processes.process import (
    describe_exit_status,
    stop_all,
    wait_for_exit,
)

# Upper bound for an immediate process exit on a heavily loaded machine.
WAIT_TIMEOUT_MS = 30_000
SLEEPER = "import signal, sys; print(flush=True); signal.pause()"
IGNORES_SIGTERM = (
    "import signal; signal.signal(signal.SIGTERM, signal.SIG_IGN); print(flush=True); signal.pause()"
)
MAIN_THREAD_EXITS = (
    "import ctypes, signal, threading; threading.Thread(target=signal.pause).start(); print(flush=True); "
    "ctypes.CDLL(None).pthread_exit(None)"
)


@pytest.fixture(params=["pidfds", "pidfds through ctypes", "no pidfds"])
def processes(
    request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch
) -> Iterator[list[subprocess.Popen[bytes]]]:
    if request.param == "no pidfds":
        monkeypatch.setattr("pycluster.runtime.lifecycle.processes.HAS_PIDFDS", False)
    elif not HAS_PIDFDS:
        pytest.skip("this kernel has no pidfds")
    elif request.param == "pidfds through ctypes":
        monkeypatch.delattr(os, "pidfd_open", raising=False)
        monkeypatch.delattr(signal, "pidfd_send_signal", raising=False)
        assert pidfds.are_supported()
    started: list[subprocess.Popen[bytes]] = []
    yield started
    for process in started:
        process.kill()
        process.communicate()


def _start(processes: list[subprocess.Popen[bytes]], code: str) -> ProcessIdentity:
    process = subprocess.Popen([sys.executable, "-S", "-c", code], stdout=subprocess.PIPE)
    processes.append(process)
    assert process.stdout is not None
    process.stdout.readline()
    identity = ProcessIdentity.from_pid(process.pid)
    assert identity is not None
    return identity


def test_identity_round_trips_through_record() -> None:
    identity = ProcessIdentity.from_pid(os.getpid())
    assert identity is not None
    assert ProcessIdentity.from_record({**identity.to_record(), "node_id": "x"}) == identity


@pytest.mark.usefixtures("processes")
def test_stale_pid_that_is_now_a_thread_counts_as_exited() -> None:
    with ThreadPoolExecutor(1) as pool:
        stale = ProcessIdentity(pool.submit(threading.get_native_id).result(), 1)
        assert not stale.send_signal(signal.SIGCONT)
        assert wait_for_exit([stale], timeout_ms=0) == []
        trio.run(stale.wait_for_exit)


def test_record_with_reused_pid_matches_no_process() -> None:
    identity = ProcessIdentity.from_pid(os.getpid())
    assert identity is not None
    earlier_process = ProcessIdentity(identity.pid, identity.start_ticks - 1)
    assert ProcessIdentity.from_record(earlier_process.to_record()) is None
    assert not HAS_PIDFDS or earlier_process.open_pidfd() is None
    assert not earlier_process.send_signal(signal.SIGTERM)


@pytest.mark.parametrize(
    "record", [{}, {"pid": 1}, {"pid": "1", "start_ticks": 0}, {"pid": True, "start_ticks": 1}]
)
def test_invalid_record_matches_no_process(record: dict[str, object]) -> None:
    assert ProcessIdentity.from_record(record) is None


def test_zombie_is_not_alive(processes: list[subprocess.Popen[bytes]]) -> None:
    identity = _start(processes, SLEEPER)
    processes[0].kill()
    assert wait_for_exit([identity], timeout_ms=WAIT_TIMEOUT_MS) == []
    assert not identity.is_alive()
    assert ProcessIdentity.from_pid(identity.pid) is None


def test_process_is_alive_until_its_last_thread_exits(processes: list[subprocess.Popen[bytes]]) -> None:
    # A killed process passes through this state, in which it still holds its locks and sockets.
    identity = _start(processes, MAIN_THREAD_EXITS)
    wait_until(lambda: not identity.is_running(), "the main thread to exit")
    assert identity.is_alive()
    assert ProcessIdentity.from_pid(identity.pid) == identity
    assert wait_for_exit([identity], timeout_ms=50) == [identity]
    assert identity.send_signal(signal.SIGKILL)
    assert wait_for_exit([identity], timeout_ms=WAIT_TIMEOUT_MS) == []
    assert not identity.is_alive()


def test_processes_that_exit_on_sigterm_are_not_killed(processes: list[subprocess.Popen[bytes]]) -> None:
    identities = [_start(processes, SLEEPER) for _ in range(2)]
    assert stop_all(identities, timeout_ms=WAIT_TIMEOUT_MS) == []
    assert [process.wait() for process in processes] == [-signal.SIGTERM] * 2


def test_a_process_that_ignores_sigterm_is_killed(processes: list[subprocess.Popen[bytes]]) -> None:
    identity = _start(processes, IGNORES_SIGTERM)
    assert stop_all([identity], timeout_ms=50) == [identity]
    assert processes[0].wait() == -signal.SIGKILL


def test_suspended_process_is_resumed_to_receive_sigterm(processes: list[subprocess.Popen[bytes]]) -> None:
    identity = _start(processes, SLEEPER)
    processes[0].send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, identity.pid, os.WSTOPPED | os.WNOWAIT)
    assert identity.is_suspended()
    assert stop_all([identity], timeout_ms=WAIT_TIMEOUT_MS) == []
    assert processes[0].wait() == -signal.SIGTERM


def test_wait_returns_running_processes_after_timeout(processes: list[subprocess.Popen[bytes]]) -> None:
    identity = _start(processes, IGNORES_SIGTERM)
    assert wait_for_exit([identity], timeout_ms=50) == [identity]


@pytest.mark.parametrize(
    ("status", "description"),
    [
        (None, "exit status unknown"),
        (0, "exit status 0"),
        (1, "exit status 1"),
        (-9, "SIGKILL"),
        (-99, "signal 99"),
    ],
)
def test_exit_statuses_are_described_readably(status: int | None, description: str) -> None:
    assert describe_exit_status(status) == description
