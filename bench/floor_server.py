"""The floor server, which answers every command with a fixed reply and does no other work."""

import contextlib
import sys
from collections.abc import Iterator

from pycluster.bench.servers import FLOOR, Server, info, running_process
from pycluster.supervisor.changes.checks.ports import find_free_port_range

_PROGRAM = (
    "import sys; from pycluster.bench import _loadgen; "
    "_loadgen.serve_floor(int(sys.argv[1]), sys.argv[2].encode())"
)


@contextlib.contextmanager
def running_floor_server(reply: str, *, core: int | None) -> Iterator[Server]:
    """Run a floor server that sends the RESP-encoded ``reply``. Raises `BenchError` if it fails to start."""
    port = find_free_port_range(1)
    argv = [sys.executable, "-c", _PROGRAM, str(port), reply]
    with running_process("the floor server", argv, lambda: bool(info(port, "stats")), core=core) as pid:
        yield Server(kind=FLOOR, port=port, pid=pid)
