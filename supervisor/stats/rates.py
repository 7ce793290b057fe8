"""Computes a node's rates and latency percentiles from two samples."""

import itertools
from collections.abc import Iterator, Mapping, Sequence
from typing import Self

import attrs

from pycluster.supervisor.stats.node_stats import Histogram, NodeStats

MONITORING_COMMANDS = frozenset({
    *("auth", "ping", "info", "cluster|info", "cluster|nodes", "latency|histogram", "latency|latest"),
    *("reset", "config|get", "slowlog|get", "commandlog|len", "hotkeys|top", "replconf", "psync"),
})  # fmt: skip
"""Monitoring and replication commands, which are excluded from the rates."""


@attrs.frozen(kw_only=True)
class Rates:
    """A node's activity between two samples.

    Attributes:
        ops_per_s: Commands per second.
        reads_per_s: Key lookups per second.
        hit_share: The hit ratio from 0 to 1; None if there were no reads.
        p50_us: The median latency in microseconds; None if there were no commands.
        p99_us: The 99th percentile latency.
        evictions_per_s: Keys evicted per second.
    """

    ops_per_s: float
    reads_per_s: float
    hit_share: float | None
    p50_us: float | None
    p99_us: float | None
    evictions_per_s: float = 0.0

    @classmethod
    def between(cls, before: NodeStats | None, after: NodeStats, seconds: float) -> Self:
        """Compute the rates since the sample `before`, which was taken `seconds` ago.

        If `before` is None or the node has restarted since, the rates cover the lifetime of the process.
        """
        if before is None or before.info.get("run_id") != after.info.get("run_id"):
            before, seconds = None, after.numeric_field("uptime_in_seconds")

        def delta(field: str) -> float:
            # CONFIG RESETSTAT may have reset the counter.
            return max(after.numeric_field(field) - (before.numeric_field(field) if before else 0), 0)

        hits, misses = delta("keyspace_hits"), delta("keyspace_misses")
        calls = histogram_delta(before.histograms if before else {}, after.histograms)
        return cls(
            # Without `latency-tracking` there are no per-command histograms.
            ops_per_s=(sum(calls.values()) if after.histograms else delta("total_commands_processed"))
            / max(seconds, 0.1),
            reads_per_s=(hits + misses) / max(seconds, 0.1),
            hit_share=hits / (hits + misses) if hits + misses else None,
            p50_us=percentile(calls, 0.5),
            p99_us=percentile(calls, 0.99),
            evictions_per_s=delta("evicted_keys") / max(seconds, 0.1),
        )


def total_hit_share(rates: Sequence[Rates]) -> float | None:
    """Return the combined hit ratio of several nodes, or None if there were no reads."""
    reads = sum(each.reads_per_s for each in rates)
    return sum(each.reads_per_s * (each.hit_share or 0) for each in rates) / reads if reads else None


def percentile(calls: Mapping[int, int], quantile: float) -> float | None:
    """Return the latency quantile `quantile` (0 to 1) of a histogram.

    Args:
        calls: Call counts by bucket upper bound, ascending. Each bucket starts at half its upper bound.

    Returns:
        The value interpolated linearly within its bucket, or None if there were no calls.
    """
    rank = quantile * sum(calls.values())
    for end, count in calls.items():
        if count and rank <= count:
            return end / 2 + end / 2 * rank / count
        rank -= count
    return None


def histogram_delta(before: Mapping[str, Histogram], after: Mapping[str, Histogram]) -> dict[int, int]:
    """Return the call counts between two samples by bucket upper bound, ascending."""
    calls: dict[int, int] = {}
    for command, histogram in after.items():
        if command in MONITORING_COMMANDS:
            continue
        old = dict(_bucket_counts(before[command])) if command in before else {}
        for end, count in _bucket_counts(histogram):
            calls[end] = calls.get(end, 0) + max(count - old.get(end, 0), 0)
    return dict(sorted(calls.items()))


def _bucket_counts(histogram: Histogram) -> Iterator[tuple[int, int]]:
    """Yield each bucket's upper bound and non-cumulative count."""
    for (_, below), (end, seen) in itertools.pairwise([(0, 0), *histogram.buckets]):
        yield end, seen - below
