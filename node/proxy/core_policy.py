"""Decides whether a port's threads and its local primaries share one CPU core. No I/O.

On separate cores, each request wakes a sleeping core for the node and another for the proxy, which costs more
than the request itself. On one core, these wake-ups are context switches. That is faster only while the core
has spare time.
"""

from collections.abc import Mapping

import attrs

from pycluster.runtime.backoff import ExponentialBackoff

BUSY_CORES_MAX = 0.95
"""The CPU time of the threads and the primaries, in cores, up to which they share a core. On separate cores,
about a quarter of it is spent on wake-ups.
"""
IDLE_SHARE_MIN = 0.15
"""A core counts as busy if its idle share is below this value, whichever process uses it."""
REQUEST_CPU_S_MAX = 0.000_4
"""The maximum CPU time per request on a shared core. Longer requests, such as for large values, are faster on
two cores.
"""
RETRY_DELAY_INITIAL_S = 0.25
RETRY_DELAY_MAX_S = 8.0
STABLE_S = 2.0
"""The retry delay is reset once a core has been shared for this long, or the port is unused."""


@attrs.frozen(kw_only=True)
class Load:
    """The load during one interval in which a port was in use.

    Attributes:
        busy_cores: The CPU time of the port's threads and its local primaries, divided by the interval.
        idle_shares: The share of the interval for which each core that can be shared was idle.
    """

    busy_cores: float
    idle_shares: Mapping[int, float]
    requests_per_s: float


class CorePolicy:
    """Chooses the shared core of one port."""

    def __init__(self) -> None:
        self._core: int | None = None
        self._since_s = 0.0
        self._retry_at_s = 0.0
        self._backoff = ExponentialBackoff(RETRY_DELAY_INITIAL_S, RETRY_DELAY_MAX_S)

    def choose(self, load: Load | None, *, now_s: float) -> int | None:
        """Return the core to share, or None to let the kernel choose. An unused port has no `load`."""
        if load is None or (self._core is not None and now_s - self._since_s >= STABLE_S):
            self._backoff.reset()
            self._retry_at_s = 0.0
        if load is None or not load.idle_shares:
            self._core = None
        elif self._core is None:
            core = max(load.idle_shares, key=load.idle_shares.__getitem__)
            if now_s >= self._retry_at_s and _has_capacity(load, core):
                self._core, self._since_s = core, now_s
        elif not _has_capacity(load, self._core):
            # Without the backoff, a load that needs two cores would be pinned to one in every other interval.
            self._core, self._retry_at_s = None, now_s + self._backoff.next_delay()
        return self._core


def _has_capacity(load: Load, core: int) -> bool:
    busy_cores_max = min(BUSY_CORES_MAX, load.requests_per_s * REQUEST_CPU_S_MAX)
    return load.busy_cores <= busy_cores_max and load.idle_shares.get(core, 0.0) >= IDLE_SHARE_MIN
