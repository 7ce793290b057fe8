"""Run one round of closed-loop or open-loop load against a running server."""

import contextlib
import threading
from collections.abc import Iterator

from pycluster.bench import _loadgen, processes, redis_benchmark
from pycluster.bench.fill import fill
from pycluster.bench.rows.kinds import (
    ClosedLoop,
    OpenLoop,
    RequestLoad,
)
from pycluster.bench.runners.structures import request_load
from pycluster.bench.servers import (
    BenchError,
    Server,
)
from pycluster.bench.wire import Connection

WRITES_DURATION_S = 0.5
"""Duration of each burst of the background writer, between checks of its stop event."""

LOGIN = ("loader", "secret")
"""User name and password for benchmarks that run as an ACL user."""


def fill_for(work: ClosedLoop | OpenLoop | RequestLoad, server: Server) -> None:
    """Populate the keys that the benchmark reads, and create its ACL user if it needs one."""
    if isinstance(work, ClosedLoop) and work.rules:
        with contextlib.closing(Connection(server.port)) as connection:
            connection.run([("ACL", "SETUSER", LOGIN[0], "reset", "on", f">{LOGIN[1]}", *work.rules)])
    match work:
        case RequestLoad() | ClosedLoop(fill=False):
            return
        case ClosedLoop(key_range=None):
            redis_benchmark.run(
                server.port,
                command=("-t", "set"),
                requests=1,
                clients=1,
                pipeline=1,
                value_size=work.value_size,
                key_range=None,
            )
        case ClosedLoop(key_range=int(keys)):
            # 16-byte keys match the names that `redis-benchmark -r` generates.
            fill(server.port, keys=keys, key_size=16, value_size=work.value_size)
        case OpenLoop():
            fill(server.port, keys=work.keys, key_size=work.key_size, value_size=work.value_size)


def load(work: ClosedLoop | OpenLoop | RequestLoad, server: Server, *, quick: bool) -> dict[str, float]:
    """Run one round against a running server and return its metrics, including the server's CPU time."""
    if isinstance(work, RequestLoad):
        return request_load(work, server, quick=quick)
    before_ns = processes.cpu_ns(server.pid)
    match work:
        case ClosedLoop():
            ops = work.requests_quick if quick else work.requests
            with _written_to(work, server):
                closed = redis_benchmark.run(
                    server.port if server.tls is None else server.tls.port,
                    options=() if server.tls is None else server.tls.client_options,
                    command=work.command,
                    requests=ops,
                    clients=work.clients,
                    pipeline=work.pipeline,
                    value_size=work.value_size,
                    key_range=work.key_range,
                    login=LOGIN if work.rules else None,
                )
            numbers = {"throughput": closed.throughput_per_s, "p50": closed.p50_us, "p99": closed.p99_us}
        case OpenLoop():
            report = _loadgen.run(
                "127.0.0.1",
                server.port,
                rate=work.rate,
                connections=work.connections,
                keys=work.keys,
                duration_s=work.duration_quick_s if quick else work.duration_s,
                key_size=work.key_size,
                value_size=work.value_size,
                reads=work.reads,
                writes=work.writes,
                spin=True,
                cluster=False,
            )
            if report["errors"] or report["saturated"]:
                raise BenchError(
                    f"{server.kind.name} did not keep up at {work.rate:,.0f}/s:"
                    f" {report['ops_shed']} operations shed, errors {report['errors']}"
                )
            ops = report["ops_done"]
            latency = report["latency"]
            numbers = {
                "p50": latency["p50_us"],
                "p99": latency["p99_us"],
                "p99.9": latency["p999_us"],
                "p99.99": latency["p9999_us"],
                "rate reached": report["rate_per_s"],
                "generator late p99": report["lateness"]["p99_us"],
            }
    numbers["cpu per op"] = (processes.cpu_ns(server.pid) - before_ns) / ops / 1000
    return numbers


@contextlib.contextmanager
def _written_to(work: ClosedLoop, server: Server) -> Iterator[None]:
    """Write to the keys in the background at ``writes_per_s``, if the benchmark sets it."""
    keys = work.key_range
    if not work.writes_per_s or keys is None:
        yield
        return
    done = threading.Event()

    def write() -> None:
        while not done.is_set():
            _loadgen.run(
                "127.0.0.1",
                server.port,
                rate=work.writes_per_s,
                connections=1,
                keys=keys,
                duration_s=WRITES_DURATION_S,
                key_size=16,
                value_size=work.value_size,
                reads=0,
                writes=1,
            )

    writer = threading.Thread(target=write)
    writer.start()
    try:
        yield
    finally:
        done.set()
        writer.join()
