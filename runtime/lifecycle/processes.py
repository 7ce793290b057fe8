"""Identifies processes by pid and start time, and checks whether they are alive, running or blocked.

Pids are reused, but a pid plus the start time from ``/proc`` is unique until the next boot. A pidfd then
refers to exactly that process, even if it is not a child. If the kernel refuses pidfds, processes are polled.
"""

import os
import signal
from pathlib import Path
from typing import Any, Self

import attrs
lazy import trio

from pycluster.runtime.lifecycle import pidfds

# The polling interval when pidfds are unavailable.
POLL_INTERVAL_S = 0.05
PROC_FILE_BYTES_MAX = 2_048
_START_TICKS_FIELD = 19
"""The last field of ``/proc/PID/stat`` that this module reads, counted from the state."""
_EPOLL_WAITS = (b"ep_poll", b"do_epoll_wait")
_POLL_WAITS = (*_EPOLL_WAITS, b"do_poll", b"do_sys_poll", b"poll_schedule_timeout")
"""The kernel functions in which a thread waits for file descriptors. They depend on the kernel's build."""
_FILE_SERVER_WAITS = (b"request_wait_answer", b"fuse_", b"__fuse_", b"nfs", b"rpc_wait", b"wait_for_response")
"""The kernel functions in which a thread waits for a FUSE, NFS or SMB server, which it may do in state S."""

HAS_PIDFDS = pidfds.are_supported()


@attrs.frozen
class ProcessIdentity:
    """Identifies one process despite pid reuse. ``start_ticks`` is its start time in clock ticks since
    boot.
    """

    pid: int
    start_ticks: int

    @classmethod
    def from_pid(cls, pid: int) -> Self | None:
        """Return the process that currently has this pid, or None if there is none or it has exited."""
        start_ticks = _start_ticks(pid)
        return None if start_ticks is None else cls(pid, start_ticks)

    @classmethod
    def current(cls) -> Self:
        """Return the calling process."""
        return cls(os.getpid(), _state_and_start_ticks(os.getpid())[1])

    @classmethod
    def from_record(cls, record: dict[str, Any]) -> Self | None:
        """Return the process in a record (see :meth:`to_record`), or None if it is invalid or no longer
        alive.
        """
        pid, start_ticks = record.get("pid"), record.get("start_ticks")
        if type(pid) is not int or type(start_ticks) is not int:
            return None
        identity = cls(pid, start_ticks)
        return identity if identity.is_alive() else None

    def to_record(self) -> dict[str, Any]:
        """Return the JSON fields that identify the process."""
        return {"pid": self.pid, "start_ticks": self.start_ticks}

    def is_alive(self) -> bool:
        """Return whether any thread of this process has not exited. Until then, it keeps its files open."""
        return _start_ticks(self.pid) == self.start_ticks

    def is_suspended(self) -> bool:
        """Return whether the process is alive but stopped, for example by Ctrl-Z or SIGSTOP."""
        state, start_ticks = _state_and_start_ticks(self.pid)
        return state in (b"T", b"t") and start_ticks == self.start_ticks

    def is_running(self) -> bool:
        """Return whether the process is alive and not stopped."""
        state, start_ticks = _state_and_start_ticks(self.pid)
        return state not in (b"", b"Z", b"X", b"T", b"t") and start_ticks == self.start_ticks

    def is_in_disk_wait(self) -> bool:
        """Return whether the main thread waits for a disk or a file server."""
        return _is_in_disk_wait(self.pid)

    def sched_times_ms(self) -> tuple[int, int]:
        """Return the main thread's CPU time and run-queue wait time in milliseconds.

        Both are 0 if the kernel does not provide schedstat.
        """
        try:
            ran_ns, waited_ns, _count = Path(f"/proc/{self.pid}/schedstat").read_text().split()
        except OSError, ValueError:
            return 0, 0
        return int(ran_ns) // 1_000_000, int(waited_ns) // 1_000_000

    def has_thread_in_disk_wait(self) -> bool:
        """Return whether any thread waits for a disk or a file server."""
        try:
            threads = [each.name for each in Path(f"/proc/{self.pid}/task").iterdir()]
        except FileNotFoundError, ProcessLookupError:
            return False
        return any(_is_in_disk_wait(f"{self.pid}/task/{thread}") for thread in threads)

    def is_exit_stalled(self) -> bool:
        """Return whether the main thread has exited, while another thread still waits for a disk.

        Such a process runs no more code, but keeps its locks and sockets until the disk responds.
        """
        return _state_and_start_ticks(self.pid) == (b"Z", self.start_ticks) and self.has_thread_in_disk_wait()

    def is_idle(self) -> bool:
        """Return whether the main thread waits in epoll, and all other threads in epoll or poll.

        Such a process is neither suspended nor hung. The result is False if the kernel does not report it.
        """
        try:
            threads = os.listdir(f"/proc/{self.pid}/task")  # noqa: PTH208 - pathlib would double the cost
            return bool(threads) and all(
                _read_proc_file(f"{self.pid}/task/{thread}/wchan").startswith(
                    _EPOLL_WAITS if int(thread) == self.pid else _POLL_WAITS
                )
                for thread in threads
            )
        except FileNotFoundError, ProcessLookupError, PermissionError:
            return False

    def is_runnable(self) -> bool:
        """Return whether the process is running or runnable (state R)."""
        return _state_and_start_ticks(self.pid)[0] == b"R"

    def cpu_ticks(self) -> int:
        """Return the main thread's CPU time in clock ticks, or 0 if the process does not exist."""
        fields = _stat_fields(f"{self.pid}/task/{self.pid}")
        return int(fields[11]) + int(fields[12]) if fields else 0

    def context_switches(self) -> int:
        """Return how often the main thread has blocked or been suspended, or 0 if the process is gone."""
        try:
            status = Path(f"/proc/{self.pid}/status").read_bytes()
        except FileNotFoundError, ProcessLookupError:
            return 0
        fields = status.partition(b"\nvoluntary_ctxt_switches:")[2].split()
        return int(fields[0]) if fields else 0

    async def wait_for_exit(self) -> None:
        """Wait for the process to exit. It does not have to be a child."""
        while not HAS_PIDFDS:
            if not self.is_alive():
                return
            await trio.sleep(POLL_INTERVAL_S)
        descriptor = self.open_pidfd()
        if descriptor is None:
            return
        try:
            await trio.lowlevel.wait_readable(descriptor)
        finally:
            os.close(descriptor)

    def open_pidfd(self) -> int | None:
        """Open a pidfd that becomes readable on exit, or return None if the process has exited. The caller
        closes it.
        """
        try:
            descriptor = pidfds.open_pidfd(self.pid)
        except ProcessLookupError:
            return None
        # The pid may have been reused since the record was read.
        if not self.is_alive():
            os.close(descriptor)
            return None
        return descriptor

    def send_signal(self, signum: signal.Signals) -> bool:
        """Send a signal, guarding against pid reuse. Return False if the process has exited."""
        if not HAS_PIDFDS:
            return self._send_by_pid(signum)
        descriptor = self.open_pidfd()
        if descriptor is None:
            return False
        try:
            pidfds.send_signal(descriptor, signum)
        except ProcessLookupError:
            return False
        finally:
            os.close(descriptor)
        return True

    def _send_by_pid(self, signum: signal.Signals) -> bool:
        try:
            if self.is_alive():
                os.kill(self.pid, signum)
                return True
        except ProcessLookupError:
            pass
        return False


def _is_in_disk_wait(task: int | str) -> bool:
    """Return whether a task is in uninterruptible sleep (state D), or sleeps until a file server replies."""
    state = _stat_fields(task)[:1]
    if state != [b"S"]:
        return state == [b"D"]
    try:
        return _read_proc_file(f"{task}/wchan").startswith(_FILE_SERVER_WAITS)
    except PermissionError:
        return False


def _start_ticks(pid: int) -> int | None:
    """Return the start time of process `pid`, or None if it does not exist or has exited."""
    fields = _stat_fields(pid)
    # The state is that of the main thread, which can become a zombie before the other threads have exited.
    # The last thread releases the memory, the locks and the sockets, and makes a pidfd readable.
    has_exited = not fields or (fields[0] in (b"Z", b"X") and int(fields[17]) <= 1)
    return None if has_exited else int(fields[_START_TICKS_FIELD])


def _state_and_start_ticks(pid: int) -> tuple[bytes, int]:
    """Return the state letter, as in ps, and the start time. Returns ``(b"", 0)`` if the process does not
    exist.
    """
    fields = _stat_fields(pid)
    return (fields[0], int(fields[_START_TICKS_FIELD])) if fields else (b"", 0)


def _stat_fields(task: int | str) -> list[bytes]:
    """Return the fields of ``/proc/TASK/stat`` after the command name, or [] if the task does not exist."""
    stat = _read_proc_file(f"{task}/stat")
    # The second field, the command name in parentheses, may itself contain spaces and parentheses.
    return stat[stat.rindex(b")") + 2 :].split(maxsplit=_START_TICKS_FIELD + 1) if stat else []


def _read_proc_file(name: str) -> bytes:
    """Return a short file of a task in ``/proc``, or b"" if the task does not exist."""
    try:
        # A file object would triple the system calls: the bus checks every node several times per second.
        descriptor = os.open(f"/proc/{name}", os.O_RDONLY | os.O_CLOEXEC)
        try:
            return os.read(descriptor, PROC_FILE_BYTES_MAX)
        finally:
            os.close(descriptor)
    except FileNotFoundError, ProcessLookupError:
        return b""
