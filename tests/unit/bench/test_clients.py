from pycluster.bench.clients.baselines import BARE_LOADS
from pycluster.bench.clients.command import BENCHMARKS
from pycluster.bench.clients.hits import HIT_LOADS
from pycluster.bench.clients.loads import LOADS
from pycluster.bench.clients.patterns import PATTERN_LOADS
from pycluster.bench.clients.unix_socket import UNIX_SOCKET_LOADS

WITHOUT_LIMITS = {*BARE_LOADS, "client-hit-cold-untagged", "client-hit-cold-depends"}
"""Rows that are only reported, as context for other rows."""


def test_every_client_benchmark_has_a_load_and_limits() -> None:
    loads = [*LOADS, *PATTERN_LOADS, *HIT_LOADS, *UNIX_SOCKET_LOADS, *BARE_LOADS]
    assert sorted(benchmark.name for benchmark in BENCHMARKS) == sorted(loads)
    for benchmark in BENCHMARKS:
        (metric,) = benchmark.figures
        has_limits = benchmark.name not in WITHOUT_LIMITS
        assert (metric.floor is not None, metric.target is not None) == (has_limits, has_limits), (
            benchmark.name
        )
