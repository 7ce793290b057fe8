"""Checks that an event adds little to the memory of a host whose cache is full."""

import resource
import threading
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

import attrs

from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory

PEAK_SHARE_MAX = 0.1
"""The share of a host's budget that an event may add. The budget is the sum of its cache nodes' limits."""
SAMPLE_INTERVAL_S = 0.02
SAMPLES_PER_LOOKUP = 5
"""Finding the processes costs much more than reading their memory."""
PROXY = "proxy"


class Process(NamedTuple):
    """A node or the proxy, by its host's index and its name. The name survives a restart."""

    host: int
    name: str


@attrs.define
class PeakMemory:
    """The peak growth of any host, as a share of its budget. No I/O.

    Only growth counts, so a node that is down or empty does not hide the growth of another.

    Attributes:
        baseline: The bytes of each process when the cache is full. At least one node must be full.
    """

    maxmemory_bytes: int
    baseline: Mapping[Process, int]
    share: float = attrs.field(default=0.0, init=False)
    _growth: Mapping[Process, int] = attrs.field(factory=dict, init=False)

    def record(self, sample: Mapping[Process, int]) -> None:
        """Record the bytes of all processes at one time, with 0 for those that are not running."""
        for host in {each.host for each in sample}:
            growth = {
                each: max(size - self._full_bytes(each), 0)
                for each, size in sample.items()
                if each.host == host
            }
            nodes_count = sum(each.name != PROXY for each in growth)
            if (share := sum(growth.values()) / (nodes_count * self.maxmemory_bytes)) > self.share:
                self.share, self._growth = share, growth

    def check(self) -> None:
        """Raise `ViolationError` if the peak exceeds `PEAK_SHARE_MAX`."""
        if self.share > PEAK_SHARE_MAX:
            parts = ", ".join(f"{each.name} +{size / 2**20:.0f} MiB" for each, size in self._growth.items())
            raise ViolationError(
                f"host {next(iter(self._growth)).host + 1} exceeded the memory of its full cache by "
                f"{100 * self.share:.0f} % of its budget: {parts}"
            )

    def _full_bytes(self, process: Process) -> int:
        is_proxy, own = process.name == PROXY, self.baseline.get(process, 0)
        if own > (0 if is_proxy else self.maxmemory_bytes):
            return own
        # A new or empty process may grow as large as the largest process of the same kind.
        return max(size for each, size in self.baseline.items() if (each.name == PROXY) == is_proxy)


@contextmanager
def watch_memory(hosts: Sequence[ClusterDirectory], maxmemory_bytes: int) -> Iterator[PeakMemory]:
    """Take the current memory as the baseline, and sample during the block.

    A slow machine takes fewer samples, which can hide a peak but cannot cause one.
    """
    peak, stop = PeakMemory(maxmemory_bytes, _sample(_find_pids(hosts))), threading.Event()

    def watch() -> None:
        while not stop.is_set():
            pids = _find_pids(hosts)
            for _ in range(SAMPLES_PER_LOOKUP):
                peak.record(_sample(pids))
                stop.wait(SAMPLE_INTERVAL_S)

    with ThreadPoolExecutor(1) as thread:
        watching = thread.submit(watch)
        try:
            yield peak
        finally:
            stop.set()
    watching.result()


def _find_pids(hosts: Sequence[ClusterDirectory]) -> dict[Process, int | None]:
    """Find the current process of each proxy, and of each node of the sharded keyspace.

    Memory holders are left out, because they share their node's memory. So are exited nodes, whose memory the
    kernel frees at its own pace.
    """
    pids: dict[Process, int | None] = {}
    for index, directory in enumerate(hosts):
        config = directory.load_config()
        if config is None or not (plans := [each for each in config.nodes if not each.plain_port]):
            continue
        for plan in plans:
            node = adoption.running_node(directory, plan)
            pids[Process(index, plan.name)] = node.identity.pid if node else None
        proxy = adoption.lock_holder(directory.proxy_pid_file)
        pids[Process(index, PROXY)] = proxy.pid if proxy else None
    return pids


def _sample(pids: Mapping[Process, int | None]) -> dict[Process, int]:
    return {process: anonymous_bytes(pid) if pid else 0 for process, pid in pids.items()}


def anonymous_bytes(pid: int) -> int:
    """Return the resident memory that the kernel cannot reclaim, or 0 if the process has exited."""
    try:
        _size, resident, file_backed, *_ = map(int, Path(f"/proc/{pid}/statm").read_text().split())
    except FileNotFoundError, ProcessLookupError:
        return 0
    return (resident - file_backed) * resource.getpagesize()
