"""The base classes of the benchmark types."""

import attrs

from pycluster.bench.definitions.kinds.metrics import Metric

ROUNDS_DEFAULT = 9


@attrs.frozen(kw_only=True)
class Benchmark:
    """Base class of all benchmarks. ``extra`` benchmarks run only when named, or with ``--all``.

    A load benchmark runs ``laps`` short laps per server in each round. The others measure once per round, and
    run at most ``fresh_rounds_max`` rounds, because filling the servers is slow. ``rounds`` is the default of
    ``--rounds``.
    """

    name: str
    title: str
    figures: tuple[Metric, ...]
    extra: bool = False
    fresh_rounds_max: int = 3
    laps: int = 4
    rounds: int = ROUNDS_DEFAULT


@attrs.frozen(kw_only=True)
class PyclusterBenchmark(Benchmark):
    """A benchmark of a feature that only pycluster has. It runs without a peer."""
