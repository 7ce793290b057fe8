"""Real-time priority for the processes that would not compete with fifty hosts for a core in production."""

import os
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from functools import cache
from pathlib import Path

from pycluster.bench.entry_point import log

LINK_PRIORITY, VOTER_PRIORITY = 2, 1


def set_priority(pid: int, priority: int) -> None:
    """Give all threads of a process a real-time priority, or normal scheduling if ``priority`` is 0."""
    policy = os.SCHED_RR if priority else os.SCHED_OTHER
    # A thread with a lower priority could be preempted while it holds the GIL.
    for thread in Path(f"/proc/{pid}/task").glob("*"):
        try:
            os.sched_setscheduler(int(thread.name), policy, os.sched_param(priority))
        except ProcessLookupError:
            continue  # The thread has exited.
        except PermissionError:
            _warn_once()


@contextmanager
def prioritized(pids: Collection[int]) -> Iterator[None]:
    """Give processes the voters' priority during the block."""
    before = {pid: os.sched_getparam(pid).sched_priority for pid in pids}
    try:
        for pid in pids:
            set_priority(pid, VOTER_PRIORITY)
        yield
    finally:
        for pid, priority in before.items():
            set_priority(pid, priority)


@cache
def _warn_once() -> None:
    log("real-time priority is not permitted: CPU load will delay the voters and the links between zones")
