"""Reads the CPU time of threads and processes, and the idle time of each core."""

import os
import time
from pathlib import Path

STAT_PATH = Path("/proc/stat")
TICKS_PER_S = os.sysconf("SC_CLK_TCK")
# The low bits of a Linux CPU-time clock ID. Python has no `clock_getcpuclockid`.
PROCESS_CLOCK, THREAD_CLOCK = 2, 6


def thread_cpu_s(thread_id: int) -> float:
    """Return the CPU time of a thread of this process. Raises `OSError` if it has exited."""
    return time.clock_gettime(~thread_id << 3 | THREAD_CLOCK)


def process_cpu_s(pid: int) -> float:
    """Return the CPU time of all threads of a process. Raises `OSError` if it has exited."""
    return time.clock_gettime(~pid << 3 | PROCESS_CLOCK)


def idle_s_by_core() -> dict[int, float]:
    """Return the time for which each core has been idle, including its waits for I/O. Raises `OSError`."""
    idle = {}
    with STAT_PATH.open("rb") as lines:
        for line in lines:
            if not line.startswith(b"cpu"):
                break
            name, _user, _nice, _system, idle_ticks, iowait_ticks, *_ = line.split()
            if name != b"cpu":
                idle[int(name[3:])] = (int(idle_ticks) + int(iowait_ticks)) / TICKS_PER_S
    return idle
