"""Computes a node's rates and latency percentiles from two samples."""

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Self

import attrs

from pycluster.supervisor.monitoring.node_info import Histogram, NodeInfo

MONITORING_COMMANDS = frozenset({
    *("auth", "ping", "info", "cluster|info", "cluster|nodes", "latency|histogram", "latency|latest"),
    *("reset", "config|get", "slowlog|get", "commandlog|len", "hotkeys|top", "replconf", "psync"),
    *("hotkeys|sample", "memory|compression-estimate", "cluster|myid", "cluster|slot-stats", "acl|list"),
    "acl|getuser",
})  # fmt: skip
"""Monitoring and replication commands, which are excluded from the rates and the console's slow log."""
READS_FIELD = "total_readonly_commands"
FOLLOWER_PROBE = "memory|usage"
"""The read-only command with which each diagnosis looks for followers. It is excluded from the rates."""


@attrs.frozen(kw_only=True)
class Rates:
    """A node's activity between two samples.

    Attributes:
        ops_per_s: The commands of clients per second, without those that a replica replays.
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
    def between(cls, before: NodeInfo | None, after: NodeInfo, seconds: float) -> Self:
        """Compute the rates since the sample `before`, which was taken `seconds` ago.

        If `before` is None or the node has restarted since, the rates cover the lifetime of the process.
        """
        if not _is_same_incarnation(before, after):
            before, seconds = None, after.number("uptime_in_seconds")

        def delta(field: str) -> float:
            # CONFIG RESETSTAT may have reset the counter.
            return max(after.number(field) - (before.number(field) if before else 0), 0)

        hits, misses = delta("keyspace_hits"), delta("keyspace_misses")
        calls = histogram_delta([(before, after)])
        if after.role == "replica":
            probes = _calls_of(after, FOLLOWER_PROBE) - _calls_of(before, FOLLOWER_PROBE)
            ops = max(delta(READS_FIELD) - probes, 0)
        else:
            # Without `latency-tracking` there are no per-command histograms.
            ops = sum(calls.values()) if after.histograms else delta("total_commands_processed")
        return cls(
            ops_per_s=ops / max(seconds, 0.1),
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


def histogram_delta(nodes: Iterable[tuple[NodeInfo | None, NodeInfo]]) -> dict[int, int]:
    """Return the call counts between two samples of each node, by bucket upper bound, ascending."""
    calls: Counter[int] = Counter()
    for before, after in nodes:
        earlier = before.histograms if before and _is_same_incarnation(before, after) else {}
        for command in after.histograms.keys() - MONITORING_COMMANDS - {FOLLOWER_PROBE}:
            old = dict(_bucket_counts(earlier[command])) if command in earlier else {}
            for end, count in _bucket_counts(after.histograms[command]):
                calls[end] += max(count - old.get(end, 0), 0)
    return dict(sorted(calls.items()))


def _calls_of(node: NodeInfo | None, command: str) -> int:
    return node.histograms[command].calls if node and command in node.histograms else 0


def _is_same_incarnation(before: NodeInfo | None, after: NodeInfo) -> bool:
    return before is not None and before.info.get("run_id") == after.info.get("run_id")


def _bucket_counts(histogram: Histogram) -> Iterator[tuple[int, int]]:
    """Yield each bucket's upper bound and non-cumulative count."""
    for (_, below), (end, seen) in itertools.pairwise([(0, 0), *histogram.buckets]):
        yield end, seen - below
