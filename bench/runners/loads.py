"""Laps of closed-loop or open-loop load against a running server."""

import contextlib
import os
import signal
from collections.abc import Callable, Iterator

from pycluster.bench import _loadgen, processes, redis_benchmark
from pycluster.bench.definitions.kinds.loads import ClosedLoop, OpenLoop, RequestLoad, SteadyLoad
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.floor_server import running_floor_server
from pycluster.bench.runners.laps import Lap, connect_load
from pycluster.bench.runners.setup import Measurements, background_load
from pycluster.bench.runners.structures import measure_request_load
from pycluster.bench.servers import WAIT_TIMEOUT_S, Server, info
from pycluster.bench.wire import execute
from pycluster.runtime.polling import poll

WARM_UP_STEP_S = 0.05
WRITES_DURATION_S = 0.02
"""Duration of each burst of the background writer, between checks of its stop event."""

ACL_CREDENTIALS = ("loader", "secret")
"""User name and password for benchmarks that run as an ACL user."""


@contextlib.contextmanager
def steady_laps(benchmark: SteadyLoad, server: Server) -> Iterator[Lap]:
    """Replace the server's data with the benchmark's, and yield the benchmark's lap."""
    execute(server.port, ("FLUSHALL", "SYNC"))
    match benchmark:
        case RequestLoad():
            execute(server.port, *benchmark.prepare)
            yield lambda _turn: measure_request_load(benchmark, server)
        case OpenLoop():
            with _paused_between_laps(server, _connect_open_loop(benchmark, server)) as lap:
                yield lap
        case ClosedLoop():
            if benchmark.rules:
                user, password = ACL_CREDENTIALS
                execute(
                    server.port, ("ACL", "SETUSER", user, "reset", "on", f">{password}", *benchmark.rules)
                )
            if benchmark.fill and benchmark.key_range is None:
                execute(server.port, ("SET", "key:__rand_int__", "v" * benchmark.value_size))
            elif benchmark.fill and benchmark.key_range:
                # 16-byte keys match the names that `redis-benchmark -r` generates.
                fill(server.port, keys=benchmark.key_range, key_size=16, value_size=benchmark.value_size)
            with _closed_loop_laps(benchmark, server) as lap:
                yield lap


@contextlib.contextmanager
def floor_laps(benchmark: ClosedLoop, core: int | None) -> Iterator[Lap]:
    """Run a floor server whose reply has the size of a real server's, and yield the benchmark's lap."""
    size = benchmark.value_size
    reply = f"${size}\r\n{'v' * size}\r\n" if benchmark.command[-1] == "get" else "+OK\r\n"
    with running_floor_server(reply, core=core) as server, _closed_loop_laps(benchmark, server) as lap:
        yield lap


@contextlib.contextmanager
def _paused_between_laps(server: Server, run: Callable[[], Measurements]) -> Iterator[Lap]:
    """Yield a lap that is the only time at which the server runs.

    All servers share a core, so the periodic work of an idle server would add to the others' tail latency.
    """

    def lap(_turn: int) -> Measurements:
        os.kill(server.pid, signal.SIGCONT)
        processes.wait_until_idle(server.pid)
        measurements = run()
        os.kill(server.pid, signal.SIGSTOP)
        return measurements

    try:
        os.kill(server.pid, signal.SIGSTOP)
        yield lap
    finally:
        os.kill(server.pid, signal.SIGCONT)


def _connect_open_loop(benchmark: OpenLoop, server: Server) -> Callable[[], Measurements]:
    fill(server.port, keys=benchmark.keys, key_size=benchmark.key_size, value_size=benchmark.value_size)
    return connect_load(
        server.port,
        [server],
        rate=benchmark.rate,
        connections=benchmark.connections,
        keys=benchmark.keys,
        duration_s=benchmark.lap_s,
        key_size=benchmark.key_size,
        value_size=benchmark.value_size,
        reads=benchmark.reads,
        writes=benchmark.writes,
        spin=True,
    )


@contextlib.contextmanager
def _closed_loop_laps(benchmark: ClosedLoop, server: Server) -> Iterator[Lap]:
    """Yield a lap that resumes one redis-benchmark process, so that no lap includes connection setup."""
    argv = redis_benchmark.command_line(
        server.port if server.tls is None else server.tls.port,
        options=() if server.tls is None else server.tls.client_options,
        command=benchmark.command,
        clients=benchmark.clients,
        pipeline=benchmark.pipeline,
        value_size=benchmark.value_size,
        key_range=benchmark.key_range,
        login=ACL_CREDENTIALS if benchmark.rules else None,
    )
    with redis_benchmark.pausable(argv) as resume:

        def lap(_turn: int) -> Measurements:
            before = _count_commands(server)
            before_ns = processes.cpu_ns(server.pid)
            with _background_writes(benchmark, server):
                elapsed_s = resume(benchmark.lap_s)
            processes.wait_until_idle(server.pid)
            used_ns = processes.cpu_ns(server.pid) - before_ns
            # On an overloaded machine, a lap can pass without any request.
            commands = max(_count_commands(server) - before, 1)
            return {"cpu per op": used_ns / commands / 1_000, "throughput": commands / elapsed_s}

        def is_warm() -> bool:
            resume(WARM_UP_STEP_S)
            return _count_commands(server) >= warm_count

        warm_count = _count_commands(server) + benchmark.warm_up_requests
        if not any(is_warm() for _ in poll(WAIT_TIMEOUT_S, 0)):
            raise BenchError(f"redis-benchmark did not finish its warm-up within {WAIT_TIMEOUT_S:.0f} s")
        yield lap


def _count_commands(server: Server) -> int:
    count = info(server.port, "stats").get("total_commands_processed")
    if count is None:
        raise BenchError(f"{server.kind.name} did not reply to INFO")
    return int(count)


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
