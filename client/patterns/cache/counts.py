"""Cache hit and miss counters, and their totals for each function in OpenTelemetry."""

import _thread
import functools
import weakref
from collections import Counter
from typing import TYPE_CHECKING, Any, Final, Literal

import attrs

from pycluster.client.executors.telemetry import INSTRUMENTATION_SCOPE
from pycluster.client.forks import check_fork, defer_forks, track_forks

if TYPE_CHECKING:
    from opentelemetry.metrics import MeterProvider, Observation

type CounterName = Literal["hits", "misses", "without", "ruled_out", "verified", "stale", "unverified"]

_OUTCOMES: Final = {"hits": "hit", "misses": "miss", "without": "bypass", "ruled_out": "ruled_out"}
"""The ``outcome`` attribute in OpenTelemetry, by counter."""


@attrs.define
class CacheCounters:
    """Per-process counters. They are updated without a lock, so threads may lose a few increments.

    Attributes:
        hits: Values served from the cluster or from the near cache.
        misses: Values that had to be loaded, by this process or another, or that their caller has refreshed.
        without: Calls that bypassed the cache because the cluster was unavailable, or because the freshness
            of their database dependencies could not be established.
        ruled_out: Values that were not loaded because a penetration guard ruled them out.
        verified: Hits that ``verify_hits`` has compared with their loader's result.
        stale: Those of the verified hits that were stale.
        unverified: Hits that ``verify_hits`` has selected, but could not compare.
    """

    hits: int = 0
    misses: int = 0
    without: int = 0
    ruled_out: int = 0
    verified: int = 0
    stale: int = 0
    unverified: int = 0


class FunctionTotals:
    """Sums the counters of this process's functions by name, including garbage-collected functions.

    OpenTelemetry reads the totals when it exports, so that a call only increments an integer.
    """

    def __init__(self) -> None:
        self._live: dict[weakref.ref[Any], tuple[str, str, CacheCounters]] = {}
        self._collected: list[weakref.ref[Any]] = []
        self._retired = Counter[tuple[str, str, str]]()
        self._lock = _thread.RLock()
        track_forks(self)

    def reset_after_fork(self) -> None:
        """Replace the lock in a forked child, and exclude the parent's calls from the totals."""
        self._lock = _thread.RLock()
        self._retired.subtract(self._sum())

    def add(self, owner: object, module: str, name: str) -> CacheCounters:
        """Return new counters for a function, which are in use for as long as ``owner`` exists."""
        counts = CacheCounters()
        check_fork()
        with self._lock:
            while self._collected:
                self._retired.update(_by_outcome(*self._live.pop(self._collected.pop())))
            self._live[weakref.ref(owner, self._collected.append)] = module, name, counts
        return counts

    def read(self) -> Counter[tuple[str, str, str]]:
        """Return the positive totals by module, function name and outcome."""
        check_fork()
        with self._lock:
            return +self._sum()

    def _sum(self) -> Counter[tuple[str, str, str]]:
        totals = self._retired.copy()
        for function in self._live.values():
            totals.update(_by_outcome(*function))
        return totals


def _by_outcome(module: str, name: str, counts: CacheCounters) -> dict[tuple[str, str, str], int]:
    return {(module, name, outcome): getattr(counts, field) for field, outcome in _OUTCOMES.items()}


FUNCTION_TOTALS: Final = FunctionTotals()
UNDECORATED_COUNTS: Final = FUNCTION_TOTALS.add(FUNCTION_TOTALS, "pycluster", "get_or_load")
"""The counters of the calls that have no decorated function."""


@defer_forks()
def export_function_totals() -> None:
    """Report the totals to OpenTelemetry, if it is installed. Its provider may be configured later."""
    try:
        from opentelemetry import metrics
    except ImportError:
        return
    _create_instrument(metrics.get_meter_provider())


@functools.lru_cache(maxsize=1)
def _create_instrument(provider: MeterProvider) -> None:
    from opentelemetry.metrics import Observation

    def observe(_options: object) -> list[Observation]:
        return [
            Observation(total, {"code.namespace": module, "code.function.name": name, "outcome": outcome})
            for (module, name, outcome), total in FUNCTION_TOTALS.read().items()
        ]

    provider.get_meter(INSTRUMENTATION_SCOPE).create_observable_counter(
        "pycluster.cache.calls", [observe], "{call}", "Calls of cached functions."
    )
