"""Run twemproxy (`nutcracker`) in front of servers on the loopback interface."""

import contextlib
import json
import socket
from collections.abc import Iterator, Sequence

from pycluster.bench.errors import require_program
from pycluster.bench.servers import Server, ServerKind, running_process, temporary_directory
from pycluster.supervisor.changes.checks.ports import find_free_port_range


@contextlib.contextmanager
def running_twemproxy(backends: Sequence[Server], *, is_redis: bool) -> Iterator[Server]:
    """Run twemproxy with its default hashing, buffer size and one connection per server.

    Raises:
        BenchError: twemproxy is not installed or failed to start.
    """
    kind = ServerKind(name="twemproxy", argv=(require_program("nutcracker", "nutcracker"),))
    port = find_free_port_range(2)
    lines = [
        "pool:",
        f"  listen: 127.0.0.1:{port}",
        f"  redis: {json.dumps(is_redis)}",
        "  servers:",
        *(f"    - 127.0.0.1:{each.port}:1 server{index}" for index, each in enumerate(backends)),
    ]
    argv = [*kind.argv, "--conf-file", "pool.yml", "--output", "output", "--pid-file", "pid"]
    argv += ["--stats-addr", "127.0.0.1", "--stats-port", str(port + 1)]
    with temporary_directory() as directory:
        (directory / "pool.yml").write_text("\n".join(lines) + "\n", encoding="utf-8")
        with running_process(kind.name, argv, lambda: _accepts(port), core=None, directory=directory) as pid:
            yield Server(kind=kind, port=port, pid=pid)


def _accepts(port: int) -> bool:
    with socket.socket() as connection:
        return connection.connect_ex(("127.0.0.1", port)) == 0
