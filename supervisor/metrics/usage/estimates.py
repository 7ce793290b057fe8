"""Turns weighted samples into the statistics of each key pattern. No I/O."""

import math
from bisect import bisect_left
from collections import defaultdict
from collections.abc import Iterator, Sequence
from itertools import accumulate, compress
from typing import Any

import attrs

from pycluster.supervisor.metrics.usage.node_sampler import Row
from pycluster.supervisor.metrics.usage.patterns import OTHER_KEYS, PatternMatcher, find_patterns
from pycluster.supervisor.monitoring.report.key_names import format_key

NAMES_PER_SOURCE_MAX = 1_500
"""Patterns are found in this many names of each kind of sample. The remaining names are only matched."""
KEY_ROWS_MIN = 30
"""With fewer random keys than this, a pattern of large keys is counted from the size-weighted sample."""


@attrs.frozen
class WeightedRows:
    """Rows of one node with a common sampling rate.

    Attributes:
        scale: The inverse of the share of keys that was examined, or of the seconds that the events span.
        step_bytes: A smaller key was selected with a probability of its size divided by this.
        is_census: Every key was examined exactly once.
    """

    rows: Sequence[Row]
    scale: float = 1.0
    step_bytes: int = 1
    is_census: bool = False

    def amounts(self) -> list[float]:
        """Return the bytes, or the events per second, that each row represents."""
        scale, step = self.scale, self.step_bytes
        return [scale * (row.amount if row.amount > step else step) for row in self.rows]


def memory_standard_error(memory: Sequence[WeightedRows]) -> float:
    """Return the standard error of the memory share of a pattern that holds half of the memory."""
    total = variance = 0.0
    for each in memory:
        for row, amount in zip(each.rows, each.amounts(), strict=True):
            total += amount
            if not each.is_census or row.amount < each.step_bytes:
                variance += amount * amount
    return math.sqrt(variance) / total / 2 if total else 0.0


@attrs.frozen(kw_only=True)
class PortSamples:
    """The samples of all nodes of a port. `keys` is uniform, and `memory` is weighted by size."""

    keys: Sequence[WeightedRows] = ()
    memory: Sequence[WeightedRows] = ()
    reads: Sequence[WeightedRows] = ()
    evictions: Sequence[WeightedRows] = ()


@attrs.frozen(kw_only=True)
class PatternUsage:
    """The estimates for one pattern, or for a whole port. Shares are between 0 and 1.

    `no_ttl_share` is None without sampled keys, and `hit_share` is None without sampled reads, or if only
    the clients know it.
    """

    pattern: str
    databases: tuple[int, ...]
    keys: int
    keys_share: float
    memory_bytes: int
    memory_share: float
    no_ttl_share: float | None
    reads_per_s: float
    hit_share: float | None
    evictions_per_s: float

    def to_plain(self) -> dict[str, Any]:
        """Convert to JSON fields. Unprintable bytes in the pattern are escaped."""
        return {**attrs.asdict(self), "pattern": format_key(self.pattern)}


def estimate_usage(samples: PortSamples, count: int) -> tuple[PatternUsage, list[PatternUsage]]:
    """Return the port's total, and its `count` most important patterns by descending memory.

    A last entry with the pattern `*` covers all remaining keys.
    """
    weights = _name_weights(samples)
    patterns = find_patterns(weights)
    pattern_weights: defaultdict[str, float] = defaultdict(float)
    for name, pattern in patterns.items():
        pattern_weights[pattern] += weights[name]
    pattern_weights.pop(OTHER_KEYS, None)
    listed = sorted(pattern_weights, key=lambda each: (-pattern_weights[each], each))[:count]
    *sums, other = _sum_by_pattern(samples, listed)
    matched = [(pattern, each) for pattern, each in zip(listed, sums, strict=True) if each.databases]
    ordered = sorted(matched, key=lambda each: -each[1].memory_bytes)
    if other.databases:
        ordered.append((OTHER_KEYS, other))
    total = _total([each for _, each in ordered])
    return total.to_usage(OTHER_KEYS, total), [each.to_usage(pattern, total) for pattern, each in ordered]


@attrs.define
class _KeyCount:
    rows: int = 0
    keys: float = 0.0
    without_ttl: float = 0.0
    size_bytes_min: float = math.inf

    def is_finer_than(self, other: _KeyCount) -> bool:
        """Whether each row represents fewer keys than in `other`, and the rows cover equally small keys."""
        return not other.rows or (
            self.keys * other.rows < other.keys * self.rows
            and self.size_bytes_min <= 2 * other.size_bytes_min
        )

    def add(self, rows: Sequence[Row], keys_per_row: Sequence[float]) -> None:
        self.rows += len(rows)
        self.size_bytes_min = min(self.size_bytes_min, *[row.amount for row in rows])
        self.keys += sum(keys_per_row)
        self.without_ttl += sum(compress(keys_per_row, [not row.flag for row in rows]))


@attrs.define
class _Sums:
    databases: set[int] = attrs.field(factory=set)
    uniform: _KeyCount = attrs.field(factory=_KeyCount)
    by_size: _KeyCount = attrs.field(factory=_KeyCount)
    memory_bytes: float = 0.0
    reads_per_s: float = 0.0
    hits_per_s: float = 0.0
    evictions_per_s: float = 0.0

    def to_usage(self, pattern: str, total: _Sums) -> PatternUsage:
        is_rare = self.uniform.rows < KEY_ROWS_MIN and self.by_size.is_finer_than(self.uniform)
        counted = self.by_size if is_rare else self.uniform
        return PatternUsage(
            pattern=pattern,
            databases=tuple(sorted(self.databases)),
            keys=round(counted.keys),
            keys_share=_share(counted.keys, max(counted.keys, total.uniform.keys)) or 0.0,
            memory_bytes=round(self.memory_bytes),
            memory_share=_share(self.memory_bytes, total.memory_bytes) or 0.0,
            no_ttl_share=_share(counted.without_ttl, counted.keys),
            reads_per_s=round(self.reads_per_s, 2),
            hit_share=_share(self.hits_per_s, self.reads_per_s),
            evictions_per_s=round(self.evictions_per_s, 2),
        )


def _name_weights(samples: PortSamples) -> dict[str, float]:
    """Select names for finding patterns, and sum their shares of the keys, memory, reads and evictions."""
    weights: defaultdict[str, float] = defaultdict(float)
    for number, source in enumerate((samples.keys, samples.memory, samples.reads, samples.evictions)):
        rows = [row for each in source for row in each.rows]
        amounts: list[float] = []
        for each in source:
            amounts += each.amounts() if number else [each.scale] * len(each.rows)
        ends = list(accumulate(amounts))
        if len(rows) <= NAMES_PER_SOURCE_MAX:
            for row, amount in zip(rows, amounts, strict=True):
                weights[row.name] += amount / ends[-1]
        else:
            for index in range(NAMES_PER_SOURCE_MAX):
                position = (index + 0.5) / NAMES_PER_SOURCE_MAX * ends[-1]
                weights[rows[bisect_left(ends, position)].name] += 1 / NAMES_PER_SOURCE_MAX
    return weights


def _sum_by_pattern(samples: PortSamples, patterns: Sequence[str]) -> list[_Sums]:
    """Return the sums of each pattern, followed by those of the remaining keys."""
    matcher = PatternMatcher(patterns)
    all_sums = [_Sums() for _ in range(len(patterns) + 1)]

    def groups(source: Sequence[WeightedRows]) -> Iterator[tuple[_Sums, WeightedRows]]:
        for each in source:
            by_index: defaultdict[int, list[Row]] = defaultdict(list)
            for index, row in zip(matcher.classify([row.name for row in each.rows]), each.rows, strict=True):
                by_index[index].append(row)
            for index, rows in by_index.items():
                all_sums[index].databases.update([row.db for row in rows])
                yield all_sums[index], attrs.evolve(each, rows=rows)

    for sums, group in groups(samples.keys):
        sums.uniform.add(group.rows, [group.scale] * len(group.rows))
    for sums, group in groups(samples.memory):
        amounts = group.amounts()
        sums.memory_bytes += sum(amounts)
        sums.by_size.add(
            group.rows, [each / row.amount for each, row in zip(amounts, group.rows, strict=True)]
        )
    for sums, group in groups(samples.reads):
        amounts = group.amounts()
        sums.reads_per_s += sum(amounts)
        sums.hits_per_s += sum(compress(amounts, [row.flag for row in group.rows]))
    for sums, group in groups(samples.evictions):
        sums.evictions_per_s += sum(group.amounts())
    return all_sums


def _total(parts: Sequence[_Sums]) -> _Sums:
    return _Sums(
        databases={db for each in parts for db in each.databases},
        uniform=_KeyCount(
            rows=sum(each.uniform.rows for each in parts),
            keys=sum(each.uniform.keys for each in parts),
            without_ttl=sum(each.uniform.without_ttl for each in parts),
        ),
        memory_bytes=sum(each.memory_bytes for each in parts),
        reads_per_s=sum(each.reads_per_s for each in parts),
        hits_per_s=sum(each.hits_per_s for each in parts),
        evictions_per_s=sum(each.evictions_per_s for each in parts),
    )


def _share(part: float, whole: float) -> float | None:
    return round(part / whole, 4) if whole else None
