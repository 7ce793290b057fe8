"""Measures the CPU load of one port, reports its saturation, and applies the `CorePolicy`."""

import logging
import math
from collections.abc import Mapping, Sequence

import attrs

from pycluster.node._engine import Proxy
from pycluster.node.proxy import cpu_times
from pycluster.node.proxy.affinity import LocalNode, SharedCore
from pycluster.node.proxy.core_policy import CorePolicy, Load

log = logging.getLogger(__name__)

REQUESTS_PER_S_MIN = 200
"""At a lower rate, a shared core saves less CPU time than its monitoring costs."""
UTILIZATION_WINDOW_S = 2.0
"""The time constant of the moving average that `LoadMonitor.utilization` reports."""


@attrs.frozen(kw_only=True)
class _Sample:
    """A sample of the counters. The last two are read only for an active port with local primaries."""

    at_s: float
    requests: int
    thread_cpu_s: Mapping[int, float]
    nodes_cpu_s: float = 0.0
    idle_s: Mapping[int, float] = attrs.field(factory=dict)


class LoadMonitor:
    """The load and the core of one running `Proxy`.

    Attributes:
        is_in_use: Whether the request rate in the last interval justifies frequent updates.
        utilization: The recent CPU time of the port's busiest thread, in cores.
    """

    def __init__(self, proxy: Proxy) -> None:
        self.is_in_use = False
        self.utilization = 0.0
        self._proxy = proxy
        self._policy = CorePolicy()
        self._shared = SharedCore((), ())
        self._sample: _Sample | None = None

    @property
    def shared_core(self) -> int | None:
        """The core that the port shares with its primaries, if any."""
        return self._shared.core

    def update(self, primaries: Sequence[LocalNode], *, now_s: float) -> None:
        """Take a sample, and move the threads if the load since the previous sample requires it."""
        thread_ids = self._proxy.thread_ids
        if (thread_ids, primaries) != (self._shared.thread_ids, self._shared.nodes):
            self.release()
            self._shared = SharedCore(thread_ids, primaries)
        try:
            self._shared.move(self._policy.choose(self._measure(now_s), now_s=now_s))
        except OSError as exc:
            # A primary has exited, or the system forbids reading or changing an affinity.
            log.debug("not sharing a core: %s", exc)
            self.release()

    def release(self) -> None:
        """Leave the scheduling to the kernel."""
        self._shared.move(None)
        self._policy.choose(None, now_s=0.0)
        if self._sample is not None:
            self._sample = attrs.evolve(self._sample, idle_s={})

    def _measure(self, now_s: float) -> Load | None:
        before, requests = self._sample, self._proxy.requests
        threads = {each: cpu_times.thread_cpu_s(each) for each in self._shared.thread_ids}
        self._sample = _Sample(at_s=now_s, requests=requests, thread_cpu_s=threads)
        if before is None or (interval_s := now_s - before.at_s) <= 0:
            return None
        shares = [
            (cpu_s - before.thread_cpu_s.get(each, 0.0)) / interval_s for each, cpu_s in threads.items()
        ]
        weight = 1 - math.exp(-interval_s / UTILIZATION_WINDOW_S)
        self.utilization += weight * (max(shares, default=0.0) - self.utilization)
        requests_per_s = (requests - before.requests) / interval_s
        self.is_in_use = requests_per_s >= REQUESTS_PER_S_MIN
        if not (self.is_in_use and self._shared.nodes):
            return None
        nodes_cpu_s = sum(cpu_times.process_cpu_s(node.process.pid) for node in self._shared.nodes)
        idle_s = cpu_times.idle_s_by_core()
        self._sample = attrs.evolve(self._sample, nodes_cpu_s=nodes_cpu_s, idle_s=idle_s)
        cores = self._shared.usable_cores().intersection(idle_s, before.idle_s)
        return Load(
            busy_cores=sum(shares) + (nodes_cpu_s - before.nodes_cpu_s) / interval_s,
            idle_shares={core: (idle_s[core] - before.idle_s[core]) / interval_s for core in cores},
            requests_per_s=requests_per_s,
        )
