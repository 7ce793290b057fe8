"""A temporary memory cgroup below this process's own, in version 1 or 2."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from pycluster.bench.servers import wait_for
from pycluster.supervisor.configuration.cgroups import memory_cgroup_directories


class MemoryCgroup:
    """A cgroup with a memory limit and without swap."""

    def __init__(self, path: Path, limit_bytes: int) -> None:
        self._path, self._is_v2 = path, (path / "memory.max").exists()
        (path / ("memory.max" if self._is_v2 else "memory.limit_in_bytes")).write_text(str(limit_bytes))
        name, value = ("memory.swap.max", 0) if self._is_v2 else ("memory.memsw.limit_in_bytes", limit_bytes)
        # The kernel may be built without swap accounting.
        if (path / name).exists():
            (path / name).write_text(str(value))

    @property
    def wrapper(self) -> tuple[str, ...]:
        """A command that runs its arguments in this cgroup."""
        return "sh", "-c", 'echo $$ >"$0" && exec "$@"', str(self._path / "cgroup.procs")

    def oom_kill_count(self) -> int:
        """Return the number of processes that the kernel has killed for lack of memory."""
        return self._fields("memory.events" if self._is_v2 else "memory.oom_control")["oom_kill"]

    def unreclaimable_bytes(self) -> int:
        """Return the memory in use, without the page cache."""
        stat = self._fields("memory.stat")
        usage = self._path / ("memory.current" if self._is_v2 else "memory.usage_in_bytes")
        # The two files are not read at the same instant, so the anonymous memory is a lower bound.
        anonymous_bytes = stat["anon" if self._is_v2 else "rss"] + stat["shmem"]
        cache_bytes = stat["file" if self._is_v2 else "cache"] - stat["shmem"]
        return max(int(usage.read_text()) - cache_bytes, anonymous_bytes)

    def kill_all(self) -> bool:
        """Kill the processes in this cgroup. Return whether it was empty."""
        pids = (self._path / "cgroup.procs").read_text().split()
        for pid in pids:
            with suppress(ProcessLookupError):
                os.kill(int(pid), signal.SIGKILL)
        return not pids

    def _fields(self, name: str) -> dict[str, int]:
        lines = (self._path / name).read_text().splitlines()
        return {field: int(value) for field, value in map(str.split, lines)}


@contextmanager
def memory_cgroup(limit_bytes: int) -> Iterator[MemoryCgroup]:
    """Create a cgroup, and remove it with its processes after the block. Raises `OSError`."""
    markers = ("memory.limit_in_bytes", "cgroup.subtree_control")
    candidates = [each for name in markers for each in memory_cgroup_directories() if (each / name).exists()]
    if not candidates:
        raise FileNotFoundError("no memory cgroup is mounted")
    parent = candidates[0]
    with ExitStack() as stack:
        controllers = parent / "cgroup.subtree_control"
        if controllers.exists() and "memory" not in controllers.read_text().split():
            # In version 2, only a cgroup without processes can pass a controller to its children.
            runner = _make_child(stack, parent, "runner")
            (runner / "cgroup.procs").write_text(str(os.getpid()))
            stack.callback((parent / "cgroup.procs").write_text, str(os.getpid()))
            controllers.write_text("+memory")
            stack.callback(controllers.write_text, "-memory")
        cgroup = MemoryCgroup(_make_child(stack, parent, "cluster"), limit_bytes)
        stack.callback(wait_for, cgroup.kill_all, what="the cgroup's processes to exit")
        yield cgroup


def _make_child(stack: ExitStack, parent: Path, name: str) -> Path:
    child = parent / f"pycluster-{name}-{os.getpid()}"
    child.mkdir()
    stack.callback(child.rmdir)
    return child
