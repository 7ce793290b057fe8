"""Real-time priority for the processes that would not compete with fifty hosts for a core in production."""

import os
from functools import cache

from pycluster.bench.scale.results import log

LINK_PRIORITY, VOTER_PRIORITY = 2, 1


def set_priority(pid: int, priority: int) -> None:
    """Give a process's main thread a real-time priority, or normal scheduling if ``priority`` is 0."""
    try:
        os.sched_setscheduler(pid, os.SCHED_RR if priority else os.SCHED_OTHER, os.sched_param(priority))
    except PermissionError:
        _warn_once()


@cache
def _warn_once() -> None:
    log("real-time priority is not permitted: CPU load will delay the voters and the links between zones")
