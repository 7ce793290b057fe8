"""The floors and targets of the eviction policies, in percentage points above a baseline's hit rate."""

from collections.abc import Callable, Iterator, Sequence
from statistics import mean

import attrs

from pycluster.bench.hitrate.results import ReplayResult
from pycluster.bench.results import judge


@attrs.frozen
class Limit:
    """Limits for a policy's lead over the best of ``baselines``. ``summarize`` combines the traces."""

    policy: str
    baselines: tuple[str, ...]
    floor: float
    target: float
    summarize: Callable[[Sequence[float]], float] = mean


TRACES = ("zipf-0.7", "zipf-0.9", "zipf-1.0", "zipf-1.2", "scans", "loop", "shifts", "one-hits", "bursts")
"""The traces to which the limits apply."""
_VALKEY_LRU, _VALKEY_LFU = "valkey allkeys-lru", "valkey allkeys-lfu"
LIMITS = (
    Limit("pycluster allkeys-s3fifo", ("S3-FIFO",), -2, -0.5),
    Limit("pycluster allkeys-wtinylfu", ("Caffeine",), -2, -0.5),
    Limit("pycluster allkeys-lru", ("LRU",), -2, -0.5),
    Limit("pycluster allkeys-s3fifo", (_VALKEY_LRU,), 4, 6),
    Limit("pycluster allkeys-s3fifo", (_VALKEY_LRU,), -9, -3, min),
    Limit("pycluster allkeys-s3fifo", (_VALKEY_LRU, _VALKEY_LFU), 0.5, 2),
)


def verdicts(rows: Sequence[ReplayResult]) -> Iterator[str]:
    """Yield a line for each limit whose caches have replayed the `TRACES` in ``rows``."""
    rows = [row for row in rows if row.trace in TRACES]
    for limit in LIMITS:
        if all({limit.policy, *limit.baselines} <= row.rates.keys() for row in rows):
            leads = [
                row.rates[limit.policy] - max(row.rates[name] for name in limit.baselines) for row in rows
            ]
            lead = limit.summarize(leads)
            yield (
                f"{limit.policy} against {' or '.join(limit.baselines)}, {limit.summarize.__name__}: "
                f"{lead:+.1f} points (floor {limit.floor:+g}, target {limit.target:+g}; "
                f"reached: {judge(lead, limit.floor, limit.target, lower_is_better=False)})"
            )
