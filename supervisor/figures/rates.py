"""How busy a node is: the difference between two looks at it."""

import itertools
from collections.abc import Iterator, Mapping
from typing import Self

import attrs

from pycluster.supervisor.figures.node_figures import Histogram, NodeFigures

OF_OBSERVERS = frozenset({
    *("auth", "ping", "info", "cluster|info", "cluster|nodes", "latency|histogram", "latency|latest"),
    *("reset", "config|get", "slowlog|get", "commandlog|len", "hotkeys|top", "replconf", "psync"),
})  # fmt: skip
"""Commands of those who look at a node or follow it, rather than use it: they are not counted."""


@attrs.frozen(kw_only=True)
class Rates:
    """What a node does, over the time between two looks.

    Attributes:
        ops_per_s: Commands a second.
        reads_per_s: Keys that were looked up, a second.
        hit_share: The share of reads that found their key, 0 to 1; None if there were none.
        p50_us: Half of the commands took no longer, in microseconds; None if there were none.
        p99_us: 99 of 100 commands took no longer.
        evictions_per_s: Keys evicted per second.
    """

    ops_per_s: float
    reads_per_s: float
    hit_share: float | None
    p50_us: float | None
    p99_us: float | None
    evictions_per_s: float = 0.0

    @classmethod
    def between(cls, before: NodeFigures | None, after: NodeFigures, seconds: float) -> Self:
        """The rates since ``before``, which was ``seconds`` ago.

        Without it, or if the node has started again since, those since its process began.
        """
        if before is None or before.info.get("run_id") != after.info.get("run_id"):
            before, seconds = None, after.number("uptime_in_seconds")

        def grown(field: str) -> float:
            # CONFIG RESETSTAT sets it back.
            return max(after.number(field) - (before.number(field) if before else 0), 0)

        hits, misses = grown("keyspace_hits"), grown("keyspace_misses")
        calls = calls_by_time(before.histograms if before else {}, after.histograms)
        return cls(
            # Without `latency-tracking`, a node does not tell commands apart.
            ops_per_s=(sum(calls.values()) if after.histograms else grown("total_commands_processed"))
            / max(seconds, 0.1),
            reads_per_s=(hits + misses) / max(seconds, 0.1),
            hit_share=hits / (hits + misses) if hits + misses else None,
            p50_us=percentile(calls, 0.5),
            p99_us=percentile(calls, 0.99),
            evictions_per_s=grown("evicted_keys") / max(seconds, 0.1),
        )


def percentile(calls: Mapping[int, int], share: float) -> float | None:
    """The time that this share of all calls took at most.

    Args:
        calls: By the end of their range of times, how many calls were in it, ascending. A range begins at
            half its end.
    Returns:
        A time within the right range, as if the calls in it were spread evenly; None without calls.
    """
    rank = share * sum(calls.values())
    for end, count in calls.items():
        if count and rank <= count:
            return end / 2 + end / 2 * rank / count
        rank -= count
    return None


def calls_by_time(before: Mapping[str, Histogram], after: Mapping[str, Histogram]) -> dict[int, int]:
    """How many calls there were between two looks, by the end of their range of times, ascending."""
    calls: dict[int, int] = {}
    for command, histogram in after.items():
        if command in OF_OBSERVERS:
            continue
        old = dict(_counts(before[command])) if command in before else {}
        for end, count in _counts(histogram):
            calls[end] = calls.get(end, 0) + max(count - old.get(end, 0), 0)
    return dict(sorted(calls.items()))


def _counts(histogram: Histogram) -> Iterator[tuple[int, int]]:
    """How many calls there were in each range of times, by its end."""
    for (_, below), (end, seen) in itertools.pairwise([(0, 0), *histogram.buckets]):
        yield end, seen - below
