from pycluster.bench.clients.baselines import BARE_LOADS
from pycluster.bench.clients.command import BENCHMARKS
from pycluster.bench.clients.loads import LOADS
from pycluster.bench.clients.patterns import PATTERN_LOADS
from pycluster.bench.clients.unix_socket import UNIX_SOCKET_LOADS


def test_every_client_benchmark_has_a_load_and_limits() -> None:
    with_limits = [benchmark for benchmark in BENCHMARKS if benchmark.name not in BARE_LOADS]
    assert len(with_limits) + len(BARE_LOADS) == len(BENCHMARKS)
    assert [benchmark.name for benchmark in with_limits] == [*LOADS, *PATTERN_LOADS, *UNIX_SOCKET_LOADS]
    for benchmark in with_limits:
        (metric,) = benchmark.figures
        assert metric.floor is not None
        assert metric.target is not None
