"""Finds the memory limit that cgroups impose on a process: version 1, version 2, or a hybrid of both."""

import functools
import os
import re
from collections.abc import Iterator
from pathlib import Path, PurePosixPath
from typing import NamedTuple

PROC = Path("/proc")

_V1, _V2 = "cgroup", "cgroup2"
_OCTAL_ESCAPE = re.compile(r"\\([0-7]{3})")
_HIERARCHICAL_LIMIT = re.compile(r"^hierarchical_memory_limit ([0-9]+)$", re.MULTILINE)


class _Mount(NamedTuple):
    """A mounted hierarchy; `root` is the cgroup that appears at `directory`."""

    file_system: str
    root: PurePosixPath
    directory: Path


def memory_limit_bytes(pid: int | None = None) -> int | None:
    """Return the lowest memory limit of a process's cgroup and its ancestors; None if there is none.

    Without `pid`, or if that process has exited, the result is for the calling process.
    """
    membership = _read(PROC / str(pid or "self") / "cgroup") or _read(PROC / "self" / "cgroup")
    groups = _parse_memory_cgroups(membership)
    limits = (
        limit
        for mount in _mounts(PROC)
        if mount.file_system in groups
        for limit in _memory_limits(mount, groups[mount.file_system])
    )
    return min(limits, default=None)


def _parse_memory_cgroups(membership: str) -> dict[str, PurePosixPath]:
    """Parse `/proc/PID/cgroup` into the process's cgroup in each hierarchy that can limit memory."""
    groups = {}
    for line in membership.split("\n"):
        match line.split(":", 2):
            case ["0", "", path]:
                groups[_V2] = PurePosixPath(path)
            case [_, controllers, path] if "memory" in controllers.split(","):
                groups[_V1] = PurePosixPath(path)
    return groups


@functools.cache
def _mounts(proc: Path) -> tuple[_Mount, ...]:
    """Parse `mountinfo`. Cached, because a container host can have thousands of mounts."""
    mounts = []
    for line in _read(proc / "self" / "mountinfo").split("\n"):
        mount, _, source = line.partition(" - ")
        match mount.split(" "), source.split(" "):
            case [_, _, _, root, directory, *_], [file_system, _, options]:
                if file_system == _V2 or (file_system == _V1 and "memory" in options.split(",")):
                    mounts.append(
                        _Mount(
                            file_system, PurePosixPath(_unescape_path(root)), Path(_unescape_path(directory))
                        )
                    )
    return tuple(mounts)


def _memory_limits(mount: _Mount, group: PurePosixPath) -> Iterator[int]:
    """Yield the limits on the path from `group` up to the top of the mount."""
    if not group.is_relative_to(mount.root) or ".." in group.relative_to(mount.root).parts:
        # The mount shows another part of the hierarchy.
        return
    relative = group.relative_to(mount.root)
    name = "memory.max" if mount.file_system == _V2 else "memory.limit_in_bytes"
    for ancestor in (relative, *relative.parents):
        if (text := _read(mount.directory / ancestor / name).strip()).isdecimal():
            yield int(text)
    # Version 1 also reports the limits of ancestors above the mount, such as a container's pod.
    if mount.file_system == _V1:
        yield from map(int, _HIERARCHICAL_LIMIT.findall(_read(mount.directory / relative / "memory.stat")))


def _unescape_path(path: str) -> str:
    return _OCTAL_ESCAPE.sub(lambda escape: chr(int(escape[1], 8)), path)


def _read(path: Path) -> str:
    """Return a file's text; empty if it is missing, as for a cgroup without the memory controller."""
    try:
        return os.fsdecode(path.read_bytes())
    except OSError:
        return ""
