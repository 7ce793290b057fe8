"""The last hour of cluster stats, for the charts; no I/O."""

from collections import deque
from collections.abc import Mapping, Sequence
from typing import Any

import attrs

from pycluster.supervisor.metrics.console.keyspaces import Keyspace
from pycluster.supervisor.metrics.stats.rates import Rates, histogram_delta, percentile, total_hit_share
from pycluster.supervisor.monitoring.node_info import NodeInfo
from pycluster.supervisor.monitoring.sample import Sample

STEP_S = 10
POINTS_MAX = 3_600 // STEP_S


@attrs.frozen(kw_only=True)
class Point:
    """The totals of one interval; a field is None if no node reported it.

    The operations and the hit rate include the reads at replicas. The other fields cover the primaries.
    """

    unix_s: int
    ops_per_s: float | None = None
    hit_share: float | None = None
    p50_us: float | None = None
    p99_us: float | None = None
    keys: float | None = None
    evictions_per_s: float | None = None


def point_between(
    before: Mapping[str, NodeInfo], now: Sample[NodeInfo], seconds: float, *, unix_s: int
) -> Point:
    """Compute a point from two samples taken `seconds` apart. `before` holds the earlier stats by node id."""
    samples = [(before.get(node_id), each) for node_id, each in now.replies.items()]
    primaries = [(earlier, later) for earlier, later in samples if later.role == "primary"]
    if not primaries:
        return Point(unix_s=unix_s)
    rates = [Rates.between(*sample, seconds) for sample in samples]
    calls = histogram_delta(primaries)
    return Point(
        unix_s=unix_s,
        ops_per_s=sum(each.ops_per_s for each in rates),
        hit_share=total_hit_share(rates),
        p50_us=percentile(calls, 0.5),
        p99_us=percentile(calls, 0.99),
        keys=sum(later.keys_count for _, later in primaries),
        evictions_per_s=sum(each.evictions_per_s for each in rates),
    )


class Timeline:
    """The data points of the last hour."""

    def __init__(self) -> None:
        self._points: deque[Point] = deque(maxlen=POINTS_MAX)
        self._memory: deque[dict[str, int | None]] = deque(maxlen=POINTS_MAX)

    def add(self, point: Point, keyspaces: Sequence[Keyspace] = ()) -> None:
        """Append a point, and the memory of each keyspace at that time."""
        self._points.append(point)
        self._memory.append({each.name: each.counted_bytes for each in keyspaces})

    def to_plain(self) -> dict[str, list[Any]]:
        """Return one list per field, rounded to the precision that a chart displays, and one per keyspace."""
        names = [field.name for field in attrs.fields(Point)]
        series = {name: [_round_value(getattr(point, name)) for point in self._points] for name in names}
        keyspaces = self._memory[-1] if self._memory else {}
        return series | {f"memory of {name}": [each.get(name) for each in self._memory] for name in keyspaces}


def _round_value(value: float | None) -> float | None:
    return value if value is None else float(f"{value:.4g}") if value < 1_000 else round(value)
