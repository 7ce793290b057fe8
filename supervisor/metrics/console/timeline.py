"""The last hour of cluster stats, for the charts; no I/O."""

from collections import deque
from collections.abc import Mapping
from typing import Any

import attrs

from pycluster.supervisor.metrics.stats.rates import Rates, histogram_delta, percentile, total_hit_share
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.sample import Sample

STEP_S = 10
POINTS_MAX = 3_600 // STEP_S


@attrs.frozen(kw_only=True)
class Point:
    """Totals of all primaries for one interval; a field is None if no node reported it.

    `maxmemory_bytes` is also None if any primary has no limit.
    """

    unix_s: int
    ops_per_s: float | None = None
    hit_share: float | None = None
    memory_bytes: float | None = None
    p50_us: float | None = None
    p99_us: float | None = None
    maxmemory_bytes: float | None = None
    keys: float | None = None
    evictions_per_s: float | None = None


def point_between(
    before: Mapping[str, NodeInfo], now: Sample[NodeInfo], seconds: float, *, unix_s: int
) -> Point:
    """Compute a point from two samples taken `seconds` apart. `before` holds the earlier stats by node id."""
    # Skip replicas, which only replay the commands of their primaries.
    samples = [(before.get(node_id), each) for node_id, each in now.replies.items() if each.role == "primary"]
    if not samples:
        return Point(unix_s=unix_s)
    rates = [Rates.between(*sample, seconds) for sample in samples]
    calls = histogram_delta(samples)
    limits = [later.number("maxmemory") for _, later in samples]
    return Point(
        unix_s=unix_s,
        ops_per_s=sum(each.ops_per_s for each in rates),
        hit_share=total_hit_share(rates),
        memory_bytes=sum(later.number("used_memory") for _, later in samples),
        p50_us=percentile(calls, 0.5),
        p99_us=percentile(calls, 0.99),
        maxmemory_bytes=sum(limits) if all(limits) else None,
        keys=sum(later.keys_count for _, later in samples),
        evictions_per_s=sum(each.evictions_per_s for each in rates),
    )


class Timeline:
    """The data points of the last hour."""

    def __init__(self) -> None:
        self._points: deque[Point] = deque(maxlen=POINTS_MAX)

    def add(self, point: Point) -> None:
        self._points.append(point)

    def to_plain(self) -> dict[str, list[Any]]:
        """Return one list per field, rounded to the precision that a chart displays."""
        names = [field.name for field in attrs.fields(Point)]
        return {name: [_round_value(getattr(point, name)) for point in self._points] for name in names}


def _round_value(value: float | None) -> float | None:
    return value if value is None else float(f"{value:.4g}") if value < 1_000 else round(value)
