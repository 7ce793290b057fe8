"""Finds the memory and CPU limits of a process's cgroups: version 1, version 2, or a hybrid of both."""

import functools
import math
import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import NamedTuple

PROC = Path("/proc")

_V1, _V2 = "cgroup", "cgroup2"
_OCTAL_ESCAPE = re.compile(r"\\([0-7]{3})")
_CPU_PERIODS = re.compile(r"^nr_periods ([0-9]+)\nnr_throttled ([0-9]+)$", re.MULTILINE)
_HIERARCHICAL_LIMIT = re.compile(r"^hierarchical_memory_limit ([0-9]+)$", re.MULTILINE)


class _Mount(NamedTuple):
    """A mounted hierarchy; `root` is the cgroup that appears at `directory`."""

    file_system: str
    root: PurePosixPath
    directory: Path


class CpuThrottling(NamedTuple):
    """How many periods of a CPU quota have elapsed, and in how many of them the quota was used up."""

    periods: int
    throttled_periods: int

    def ratio_since(self, before: CpuThrottling) -> float:
        """Return the share of the periods since `before` that were throttled."""
        return (self.throttled_periods - before.throttled_periods) / max(self.periods - before.periods, 1)


def memory_limit_bytes(pid: int | None = None) -> int | None:
    """Return the lowest memory limit of a process's cgroup and its ancestors; None if there is none.

    Without `pid`, or if that process has exited, the result is for the calling process.
    """
    limits = (limit for mount, group in _cgroups("memory", pid) for limit in _memory_limits(mount, group))
    return min(limits, default=None)


def memory_cgroup_directories() -> list[Path]:
    """Return the directory of the calling process's cgroup in each hierarchy that can limit its memory."""
    return [mount.directory / group for mount, group in _cgroups("memory", None)]


def oom_kill_count() -> int:
    """Return how many processes of the calling process's cgroup the OOM killer has killed; 0 if unknown."""
    names = ("memory.events", "memory.oom_control")
    text = "".join(_read(folder / name) for folder in memory_cgroup_directories() for name in names)
    return sum(map(int, re.findall(r"^oom_kill ([0-9]+)$", text, re.MULTILINE)))


def usable_cores_count() -> int:
    """Return the number of cores that the calling process can use, given its affinity and its CPU quotas."""
    quotas = (quota for mount, group in _cgroups("cpu", None) for quota in _cpu_quotas(mount, group))
    return min([len(os.sched_getaffinity(0)), *map(math.ceil, quotas)])


def cpu_throttling(pid: int) -> CpuThrottling:
    """Return the counters of the most throttled among a process's cgroup and its ancestors."""
    found = [CpuThrottling(0, 0)]
    for mount, group in _cgroups("cpu", pid):
        for ancestor in (group, *group.parents):
            if counters := _CPU_PERIODS.search(_read(mount.directory / ancestor / "cpu.stat")):
                found.append(CpuThrottling(*map(int, counters.groups())))
    return max(found, key=lambda each: (each.throttled_periods, each.periods))


def _cgroups(controller: str, pid: int | None) -> Iterator[tuple[_Mount, PurePosixPath]]:
    """Yield each mount that can have the controller, with the path of the process's cgroup in it."""
    membership = _read(PROC / str(pid or "self") / "cgroup") or _read(PROC / "self" / "cgroup")
    groups = _parse_cgroups(membership, controller)
    for mount in _mounts(PROC, controller):
        group = groups.get(mount.file_system)
        # A mount may show another part of the hierarchy.
        if group and group.is_relative_to(mount.root) and ".." not in group.relative_to(mount.root).parts:
            yield mount, group.relative_to(mount.root)


def _parse_cgroups(membership: str, controller: str) -> dict[str, PurePosixPath]:
    """Parse `/proc/PID/cgroup` into the process's cgroup in each hierarchy that can have the controller."""
    groups = {}
    for line in membership.split("\n"):
        match line.split(":", 2):
            case ["0", "", path]:
                groups[_V2] = PurePosixPath(path)
            case [_, controllers, path] if controller in controllers.split(","):
                groups[_V1] = PurePosixPath(path)
    return groups


@functools.cache
def _mounts(proc: Path, controller: str) -> tuple[_Mount, ...]:
    """Parse `mountinfo`. Cached, because a container host can have thousands of mounts."""
    mounts = []
    for line in _read(proc / "self" / "mountinfo").split("\n"):
        mount, _, source = line.partition(" - ")
        match mount.split(" "), source.split(" "):
            case [_, _, _, root, directory, *_], [file_system, _, options]:
                if file_system == _V2 or (file_system == _V1 and controller in options.split(",")):
                    mounts.append(
                        _Mount(
                            file_system, PurePosixPath(_unescape_path(root)), Path(_unescape_path(directory))
                        )
                    )
    return tuple(mounts)


def _memory_limits(mount: _Mount, relative: PurePosixPath) -> Iterator[int]:
    """Yield the limits on the path from a cgroup up to the top of the mount."""
    name = "memory.max" if mount.file_system == _V2 else "memory.limit_in_bytes"
    for ancestor in (relative, *relative.parents):
        if (text := _read(mount.directory / ancestor / name).strip()).isdecimal():
            yield int(text)
    # Version 1 also reports the limits of ancestors above the mount, such as a container's pod.
    if mount.file_system == _V1:
        yield from map(int, _HIERARCHICAL_LIMIT.findall(_read(mount.directory / relative / "memory.stat")))


def _cpu_quotas(mount: _Mount, relative: PurePosixPath) -> Iterator[float]:
    """Yield the quotas, in cores, on the path from a cgroup up to the top of the mount."""
    names = ("cpu.max",) if mount.file_system == _V2 else ("cpu.cfs_quota_us", "cpu.cfs_period_us")
    for ancestor in (relative, *relative.parents):
        match [word for name in names for word in _read(mount.directory / ancestor / name).split()]:
            case [quota_us, period_us] if quota_us.isdecimal():
                yield int(quota_us) / int(period_us)


def _unescape_path(path: str) -> str:
    return _OCTAL_ESCAPE.sub(lambda escape: chr(int(escape[1], 8)), path)


def _read(path: Path) -> str:
    """Return a file's text; empty if it is missing, as for a cgroup without the controller."""
    try:
        return os.fsdecode(path.read_bytes())
    except OSError:
        return ""
