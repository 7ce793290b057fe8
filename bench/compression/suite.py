"""The parts of the benchmark, with their limits. Each part yields tables of results."""

import statistics
from collections.abc import Callable, Iterator, Sequence
from functools import partial

import attrs

from pycluster.bench.affinity import pinned_to_core
from pycluster.bench.compression import hit_rates, pauses
from pycluster.bench.compression.cpu import GET, SET_EXISTING, SET_NEW, CpuLoad
from pycluster.bench.compression.datasets import CITIES, DATASETS, RANDOM, ZIP_CODES, Dataset
from pycluster.bench.compression.memory import measure_memory
from pycluster.bench.compression.sides import Side
from pycluster.bench.definitions.kinds.base import Benchmark
from pycluster.bench.definitions.kinds.metrics import Metric, absolute
from pycluster.bench.hitrate.traces import fixed_traces
from pycluster.bench.results import Comparison, RowResult, build_row_result, compare_sides
from pycluster.bench.runners.setup import Cores, Measurements

_JSON = (CITIES, ZIP_CODES)
_OPERATIONS = (GET, SET_NEW, SET_EXISTING)
# Each pair is a floor and a target.
_VALUES_PER_GB_LIMITS = (2.5, 4.0)
_CPU_LIMITS = {GET: (1.0, 0.8), SET_NEW: (2.0, 1.2), SET_EXISTING: (2.0, 1.2)}
_RANDOM_LIMITS = (1.05, 1.02)
_OFF_LIMITS = (1.01, 1.0)
_PAUSE_LIMITS_MS = (2.0, 1.0)
_FEW_ROUNDS = 3
"""The rounds of the pauses, and of the CPU rows that have no limits."""


@attrs.define(kw_only=True)
class Suite:
    """The servers and sizes of a run.

    Attributes:
        before: A commit without compression, to compare with ``off``.
        selected: The data sets to use. If empty, each part uses its defaults.
        scale: Multiplies the number of keys and requests.
    """

    on: Side
    off: Side
    valkey: Side
    before: Side | None
    selected: Sequence[Dataset]
    cores: Cores
    rounds: int
    scale: float
    _loaded: dict[Dataset, list[bytes]] = attrs.field(factory=dict, init=False)

    def memory(self) -> Iterator[Comparison]:
        """Measure the RSS once for each data set."""

        def measure(dataset: Dataset, sides: Sequence[Side]) -> RowResult:
            per_gb = _metric("values per GB", "values", _VALUES_PER_GB_LIMITS if dataset in _JSON else None)
            rss_limits = _OFF_LIMITS if self.before in sides else _RANDOM_LIMITS
            rss = _metric("RSS", "MB", rss_limits if dataset == RANDOM else None)
            values = self._values(dataset)
            with pinned_to_core(self.cores.load):
                results = [[measure_memory(side, values, self.cores, self.scale)] for side in sides]
            return build_row_result(self._row(dataset, attrs.evolve(per_gb, better="higher"), rss), *results)

        return self._compare_datasets(measure)

    def cpu(self) -> Iterator[Comparison]:
        """Measure the CPU time per operation in alternating laps."""

        def measure(dataset: Dataset, sides: Sequence[Side]) -> RowResult:
            limits = _CPU_LIMITS if dataset in _JSON else {}
            if dataset == RANDOM:
                limits = dict.fromkeys(_OPERATIONS, _OFF_LIMITS if self.before in sides else _RANDOM_LIMITS)
            row = self._row(dataset, *(_metric(name, "us", limits.get(name)) for name in _OPERATIONS))
            load = CpuLoad(self._values(dataset), self.scale)
            turns = range(self.rounds if limits else min(self.rounds, _FEW_ROUNDS))
            with pinned_to_core(self.cores.load):
                rounds = [load.measure_round(sides, self.cores, turn) for turn in turns]
            return build_row_result(row, *zip(*rounds, strict=True))

        return self._compare_datasets(measure)

    def pauses(self) -> Iterator[Comparison]:
        """Measure the longest pause of the background work."""
        metrics = (
            absolute(pauses.SLICE, "ms", *_PAUSE_LIMITS_MS),
            absolute(pauses.BUSY, "ms", *_PAUSE_LIMITS_MS),
            _metric(pauses.IDLE, "ms", None),
        )
        rows = []
        for dataset in self.selected or (CITIES,):
            measure = partial(pauses.measure_pauses, self.on, self._values(dataset), self.cores, self.scale)
            with pinned_to_core(self.cores.load):
                rounds = [measure() for _ in range(min(self.rounds, _FEW_ROUNDS))]
            rows.append(build_row_result(self._row(dataset, *metrics), rounds))
        yield self._table((self.on,), rows)

    def hit_rates(self) -> Iterator[Comparison]:
        """Replay the traces with the memory that a tenth of their keys needs without compression."""
        traces, sides = list(fixed_traces(self.scale)), (self.on, self.off, self.valkey)
        metrics = tuple(_metric(side.name, "% hits", None) for side in sides)
        for dataset in self.selected or (CITIES,):
            values = self._values(dataset)
            capacity_bytes = hit_rates.measure_capacity(self.off, values, max(traces[0].entries))
            rates = hit_rates.measure_hit_rates(
                sides,
                traces,
                values,
                capacity_bytes=capacity_bytes,
                duration_s=hit_rates.DURATION_S * self.scale,
            )
            by_name = {trace.name: row for trace, row in zip(traces, rates, strict=True)}
            by_name["mean"] = list(map(statistics.mean, zip(*rates, strict=True)))
            rows = []
            for name, row in by_name.items():
                result: Measurements = {side.name: rate for side, rate in zip(sides, row, strict=True)}
                rows.append(
                    build_row_result(Benchmark(name=name, title=dataset.name, figures=metrics), [result])
                )
            yield attrs.evolve(
                self._table(sides, rows), subject=f"{dataset.name} in {capacity_bytes / 1e6:.1f} MB"
            )

    def _compare_datasets(
        self, measure: Callable[[Dataset, Sequence[Side]], RowResult]
    ) -> Iterator[Comparison]:
        """Yield a table for each order of the sides, because limits apply to the ratio to the first peer."""
        datasets = self.selected or DATASETS
        random = [each for each in datasets if each == RANDOM]
        tables: list[tuple[Sequence[Side], list[Dataset]]] = [
            ((self.on, self.valkey, self.off), [each for each in datasets if each != RANDOM]),
            ((self.on, self.off, self.valkey), random),
        ]
        if self.before:
            tables.append(((self.off, self.before), random))
        for sides, members in tables:
            if members:
                yield self._table(sides, [measure(dataset, sides) for dataset in members])

    def _table(self, sides: Sequence[Side], rows: Sequence[RowResult]) -> Comparison:
        return compare_sides([side.name for side in sides], rows, rounds=self.rounds, quick=self.scale < 1)

    def _row(self, dataset: Dataset, *metrics: Metric) -> Benchmark:
        values = self._values(dataset)
        mean_bytes = sum(map(len, values)) // len(values)
        title = f"{dataset.title}: {len(values):,} values of {mean_bytes:,} B on average"
        return Benchmark(name=dataset.name, title=title, figures=metrics)

    def _values(self, dataset: Dataset) -> list[bytes]:
        if dataset not in self._loaded:
            self._loaded[dataset] = dataset.load()
        return self._loaded[dataset]


PARTS: dict[str, Callable[[Suite], Iterator[Comparison]]] = {
    "memory": Suite.memory,
    "cpu": Suite.cpu,
    "pauses": Suite.pauses,
    "hitrate": Suite.hit_rates,
}


def _metric(name: str, unit: str, limits: tuple[float, float] | None) -> Metric:
    floor, target = limits or (None, None)
    return Metric(name=name, unit=unit, floor=floor, target=target, is_documented=True)
