from pycluster.bench.clients.command import WORKS
from pycluster.bench.clients.loads import LOADS
from pycluster.bench.clients.patterns import PATTERN_LOADS
from pycluster.bench.clients.unix_socket import UNIX_SOCKET_LOADS


def test_every_row_about_clients_has_a_load_and_limits() -> None:
    assert [work.name for work in WORKS] == [*LOADS, *PATTERN_LOADS, *UNIX_SOCKET_LOADS]
    for work in WORKS:
        (figure,) = work.figures
        assert figure.floor is not None
        assert figure.target is not None
