"""Runners for the cost of idempotency tokens, relative to the same commands without them."""

import contextlib
import time
from collections.abc import Callable, Iterator
from functools import partial

from pycluster.bench.definitions.kinds.loads import TokenCost
from pycluster.bench.runners.durability import NO_SYNC_DELAY_OPTIONS, start_replication
from pycluster.bench.runners.laps import PIPELINE, Lap, alternate, pipelined_cpu_ns, split
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server
from pycluster.bench.wire import Connection, encode, info_number
from pycluster.client import Cluster
from pycluster.client.protocol.tokens import TokenSession
from pycluster.runtime import clock

KEYS = 100_000
VALUE = "v" * 100
MEMORY_SAMPLE = 50_000


@contextlib.contextmanager
def token_cost_laps(benchmark: TokenCost, setup: Setup) -> Iterator[Lap]:
    """Compare each workload with and without tokens."""
    commands: dict[str, Callable[[int], tuple[str, ...]]] = {
        "SET": lambda number: ("SET", f"key:{number:012}", VALUE),
        "INCR": lambda number: ("INCR", f"counter:{number:08}"),
    }
    requests = {
        name: [encode(build(number * 7_919 % KEYS)) for number in range(KEYS)]
        for name, build in commands.items()
    }
    with (
        setup.server() as server,
        setup.server(*NO_SYNC_DELAY_OPTIONS) as primary,
        setup.replica() as replica,
    ):
        memory = _measure_memory(server)
        start_replication(replica.port, primary.port)
        workloads: dict[str, Callable[[bool], float]] = {
            "server cpu, SET": partial(_server_lap, server, requests["SET"]),
            "server cpu, INCR": partial(_server_lap, server, requests["INCR"]),
            "server cpu, SET with a replica": partial(_server_lap, primary, requests["SET"]),
            "client cpu, one INCR": partial(_client_lap, server, 1),
            "client cpu, pipelined INCR": partial(_client_lap, server, 100),
        }
        yield lambda turn: memory | {name: _ratio(turn, run) for name, run in workloads.items()}


def _ratio(turn: int, run: Callable[[bool], float]) -> float:
    with_tokens, without_tokens = alternate(turn, partial(run, True), partial(run, False))
    return with_tokens / without_tokens


def _new_session() -> TokenSession:
    return TokenSession(clock.unix_ms(), 0)


def _server_lap(server: Server, requests: list[bytes], with_tokens: bool) -> float:
    """Return the server's CPU time for the requests. Each pipeline acknowledges the previous one."""
    if not with_tokens:
        return pipelined_cpu_ns(server, requests)
    session, wrapped = _new_session(), []
    for batch in split(requests, PIPELINE):
        session.acknowledged = session.next_sequence
        wrapped += [session.wrap(request, session.reserve()) for request in batch]
    return pipelined_cpu_ns(server, wrapped)


def _client_lap(server: Server, depth: int, with_tokens: bool) -> float:
    with Cluster("127.0.0.1", server.port, idempotency_tokens=with_tokens) as client:
        start_s = time.thread_time()
        for _ in range(2_000 if depth == 1 else 100):
            if depth == 1:
                client.incr("counter")
                continue
            pipeline = client.pipeline()
            for _ in range(depth):
                pipeline.incr("counter")
            pipeline.execute()
        return time.thread_time() - start_s


def _measure_memory(server: Server) -> Measurements:
    """Measure the growth of `used_memory` per session with one record, and per further record."""
    increment, session = encode(("INCR", "counter")), _new_session()
    loads = {
        "idle session": (
            each.wrap(increment, each.reserve()) for _ in range(MEMORY_SAMPLE) for each in [_new_session()]
        ),
        "unacknowledged reply": (session.wrap(increment, session.reserve()) for _ in range(MEMORY_SAMPLE)),
    }
    metrics = {}
    with Connection(server.port) as connection:
        connection.run((("INCR", "counter"),))
        for name, requests in loads.items():
            before = info_number(server.port, "used_memory")
            connection.run_batches(requests, PIPELINE)
            metrics[name] = (info_number(server.port, "used_memory") - before) / MEMORY_SAMPLE
    return metrics
