from pycluster.bench.clients.baselines import BARE_LOADS
from pycluster.bench.clients.command import BENCHMARKS
from pycluster.bench.clients.loads import LOADS
from pycluster.bench.clients.patterns import PATTERN_LOADS
from pycluster.bench.clients.unix_socket import UNIX_SOCKET_LOADS


def test_every_client_benchmark_has_a_load_and_limits() -> None:
    judged = [work for work in BENCHMARKS if work.name not in BARE_LOADS]
    assert len(judged) + len(BARE_LOADS) == len(BENCHMARKS)
    assert [work.name for work in judged] == [*LOADS, *PATTERN_LOADS, *UNIX_SOCKET_LOADS]
    for work in judged:
        (figure,) = work.figures
        assert figure.floor is not None
        assert figure.target is not None
