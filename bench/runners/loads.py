"""Run one round of closed-loop or open-loop load against a running server."""

import contextlib

from pycluster.bench import _loadgen, processes, redis_benchmark
from pycluster.bench.definitions.kinds import ClosedLoop, OpenLoop, RequestLoad, SteadyLoad
from pycluster.bench.fill import fill
from pycluster.bench.runners.setup import background_load
from pycluster.bench.runners.structures import measure_request_load
from pycluster.bench.servers import BenchError, Server
from pycluster.bench.wire import execute

WRITES_DURATION_S = 0.5
"""Duration of each burst of the background writer, between checks of its stop event."""

ACL_CREDENTIALS = ("loader", "secret")
"""User name and password for benchmarks that run as an ACL user."""


def prepare_server(benchmark: SteadyLoad, server: Server) -> None:
    """Populate the keys that the benchmark reads, and create its ACL user if it needs one."""
    if isinstance(benchmark, ClosedLoop) and benchmark.rules:
        user, password = ACL_CREDENTIALS
        execute(server.port, ("ACL", "SETUSER", user, "reset", "on", f">{password}", *benchmark.rules))
    match benchmark:
        case RequestLoad() | ClosedLoop(fill=False):
            return
        case ClosedLoop(key_range=None):
            redis_benchmark.run(
                server.port,
                command=("-t", "set"),
                requests=1,
                clients=1,
                pipeline=1,
                value_size=benchmark.value_size,
                key_range=None,
            )
        case ClosedLoop(key_range=int(keys)):
            # 16-byte keys match the names that `redis-benchmark -r` generates.
            fill(server.port, keys=keys, key_size=16, value_size=benchmark.value_size)
        case OpenLoop():
            fill(
                server.port, keys=benchmark.keys, key_size=benchmark.key_size, value_size=benchmark.value_size
            )


def run_load(benchmark: SteadyLoad, server: Server, *, quick: bool) -> dict[str, float]:
    """Run one round against a running server and return its metrics, including the server's CPU time."""
    if isinstance(benchmark, RequestLoad):
        return measure_request_load(benchmark, server, quick=quick)
    before_ns = processes.cpu_ns(server.pid)
    match benchmark:
        case ClosedLoop():
            ops = benchmark.requests_quick if quick else benchmark.requests
            with _background_writes(benchmark, server):
                result = redis_benchmark.run(
                    server.port if server.tls is None else server.tls.port,
                    options=() if server.tls is None else server.tls.client_options,
                    command=benchmark.command,
                    requests=ops,
                    clients=benchmark.clients,
                    pipeline=benchmark.pipeline,
                    value_size=benchmark.value_size,
                    key_range=benchmark.key_range,
                    login=ACL_CREDENTIALS if benchmark.rules else None,
                )
            metrics = {"throughput": result.throughput_per_s, "p50": result.p50_us, "p99": result.p99_us}
        case OpenLoop():
            report = _loadgen.run(
                "127.0.0.1",
                server.port,
                rate=benchmark.rate,
                connections=benchmark.connections,
                keys=benchmark.keys,
                duration_s=benchmark.duration_quick_s if quick else benchmark.duration_s,
                key_size=benchmark.key_size,
                value_size=benchmark.value_size,
                reads=benchmark.reads,
                writes=benchmark.writes,
                spin=True,
                cluster=False,
            )
            if report["errors"] or report["saturated"]:
                raise BenchError(
                    f"{server.kind.name} did not keep up at {benchmark.rate:,.0f}/s:"
                    f" {report['ops_shed']} operations shed, errors {report['errors']}"
                )
            ops = report["ops_done"]
            latency = report["latency"]
            metrics = {
                "p50": latency["p50_us"],
                "p99": latency["p99_us"],
                "p99.9": latency["p999_us"],
                "p99.99": latency["p9999_us"],
                "rate reached": report["rate_per_s"],
                "generator late p99": report["lateness"]["p99_us"],
            }
    metrics["cpu per op"] = (processes.cpu_ns(server.pid) - before_ns) / ops / 1000
    return metrics


def _background_writes(benchmark: ClosedLoop, server: Server) -> contextlib.AbstractContextManager[None]:
    """Write to the keys in the background at ``writes_per_s``, if the benchmark sets it."""
    keys = benchmark.key_range
    if not benchmark.writes_per_s or keys is None:
        return contextlib.nullcontext()
    return background_load(
        lambda: _loadgen.run(
            "127.0.0.1",
            server.port,
            rate=benchmark.writes_per_s,
            connections=1,
            keys=keys,
            duration_s=WRITES_DURATION_S,
            key_size=16,
            value_size=benchmark.value_size,
            reads=0,
            writes=1,
        )
    )
