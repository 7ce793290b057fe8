"""Forks through Python, and through the C library as uWSGI does, which runs no Python handler."""

import contextlib
import ctypes
import os
import signal
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path

from support.waiting import WAIT_TIMEOUT_S, attempts_until_timeout


def c_fork() -> int:
    """Like `os.fork`, but call the C library.

    The interpreter itself can hang in the child if another thread was waiting for the GIL. A child is
    therefore used only if all other threads slept throughout the fork.

    It can also crash if another thread was waiting for any lock, because its table of waiters points into
    that thread's stack, which the child reuses. Earlier tests leave such threads, so the child clears
    the table.
    """
    libc = ctypes.PyDLL(None)  # keeps the GIL
    for _ in attempts_until_timeout("the other threads to sleep"):
        threads = {int(one.name) for one in Path("/proc/self/task").iterdir()} - {libc.gettid()}
        times_ns = _cpu_times_ns(threads)
        if times_ns is None or not all(map(_is_sleeping, threads)):
            os.sched_yield()
            continue
        pid: int = libc.fork()
        assert pid >= 0
        if pid == 0:
            ctypes.pythonapi._PyParkingLot_AfterFork()
            libc.kill(os.getpid(), signal.SIGSTOP)
            return 0
        if _cpu_times_ns(threads) == times_ns:
            os.waitid(os.P_PID, pid, os.WSTOPPED)
            os.kill(pid, signal.SIGCONT)
            break
        os.kill(pid, signal.SIGKILL)
        os.waitpid(pid, 0)
    return pid


FORKS = (os.fork, c_fork)


@contextlib.contextmanager
def child_running(fork: Callable[[], int], work: Callable[[], object]) -> Iterator[None]:
    """Run `work` in a forked child during the block, and assert that it raises no exception."""
    if (pid := fork()) == 0:
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(round(WAIT_TIMEOUT_S * 2))
            work()
            os._exit(0)
        except BaseException:
            os.write(2, traceback.format_exc().encode())
        finally:
            os._exit(1)
    try:
        yield
    except BaseException:
        os.kill(pid, signal.SIGKILL)
        raise
    finally:
        status = os.waitpid(pid, 0)[1]
    assert status == 0, f"the child's wait status is {status}"


def run_in_child(fork: Callable[[], int], work: Callable[[], object]) -> None:
    """Run `work` to completion in a forked child."""
    with child_running(fork, work):
        pass


def _cpu_times_ns(threads: set[int]) -> list[int] | None:
    """Read the threads' CPU clocks without releasing the GIL. Return None if a thread has exited."""
    try:
        return [time.clock_gettime_ns(~thread << 3 | 6) for thread in threads]  # `pthread_getcpuclockid`
    except OSError:
        return None


def _is_sleeping(thread: int) -> bool:
    try:
        return Path(f"/proc/self/task/{thread}/stat").read_text().rpartition(") ")[2].startswith("S")
    except OSError:
        return False
