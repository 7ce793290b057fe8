"""Resource usage of a running process (CPU time in nanoseconds, RSS and PSS), and its CPU affinity."""

import os
import time
from pathlib import Path

import attrs

from pycluster.runtime.polling import poll

# Linux derives a process's CPU clock id from its pid. This clock type counts all threads, even exited ones.
_CPUCLOCK_SCHED = 2
IDLE_TIMEOUT_S, IDLE_POLL_INTERVAL_S, IDLE_CHECKS = 2.0, 0.001, 3


@attrs.frozen(kw_only=True)
class MemoryUse:
    """Memory usage of one process, in bytes."""

    rss_bytes: int
    """Resident set size: all resident pages, whether shared or not."""
    pss_bytes: int
    """Proportional set size: a page shared by n processes counts as 1/n."""


def cpu_ns(pid: int) -> int:
    """Return the user plus system CPU time of all threads of a process, in nanoseconds.

    Raises:
        ProcessLookupError: There is no such process.
    """
    try:
        return time.clock_gettime_ns((~pid << 3) | _CPUCLOCK_SCHED)
    except OSError as exc:
        raise ProcessLookupError(f"no process {pid}") from exc


def wait_until_idle(pid: int, checks: int = IDLE_CHECKS) -> None:
    """Wait until no thread of a process is busy at consecutive checks, for at most `IDLE_TIMEOUT_S`."""
    idle_checks = 0
    for _ in poll(IDLE_TIMEOUT_S, IDLE_POLL_INTERVAL_S):
        idle_checks = 0 if any(map(_is_busy, Path(f"/proc/{pid}/task").glob("*/stat"))) else idle_checks + 1
        if idle_checks == checks:
            return


def _is_busy(stat_path: Path) -> bool:
    try:
        return stat_path.read_bytes().rpartition(b")")[2].split()[0] in (b"R", b"D")
    except FileNotFoundError, ProcessLookupError:
        return False


def pin(pid: int, core: int | None) -> None:
    """Pin all threads of a process to one core. None leaves the affinity unchanged."""
    if core is not None:
        for thread in Path(f"/proc/{pid}/task").iterdir():
            os.sched_setaffinity(int(thread.name), {core})


def memory_use(pid: int) -> MemoryUse:
    """Return the memory usage of a process, as summed over its mappings by the kernel.

    Raises:
        ProcessLookupError: There is no such process.
    """
    try:
        text = Path(f"/proc/{pid}/smaps_rollup").read_text(encoding="ascii", errors="replace")
    except (FileNotFoundError, ProcessLookupError) as exc:
        raise ProcessLookupError(f"no process {pid}") from exc
    return parse_smaps_rollup(text)


def size_field_bytes(path: str, name: str) -> int:
    """Return a field of a file such as ``/proc/meminfo``, which lists sizes in kB."""
    return int(Path(path).read_text().split(f"{name}:")[1].split()[0]) << 10


def parse_smaps_rollup(text: str) -> MemoryUse:
    """Read the ``Rss`` and ``Pss`` lines of ``/proc/PID/smaps_rollup``; a missing line counts as 0."""
    sizes = {"Rss": 0, "Pss": 0}
    for line in text.splitlines():
        name, _, rest = line.partition(":")
        if name in sizes:
            sizes[name] = int(rest.split()[0]) * 1024
    return MemoryUse(rss_bytes=sizes["Rss"], pss_bytes=sizes["Pss"])
