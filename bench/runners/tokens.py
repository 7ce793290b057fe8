"""Runners for the cost of idempotency tokens, relative to the same commands without them."""

import statistics
import time
from collections.abc import Callable
from functools import partial

from pycluster.bench import processes
from pycluster.bench.definitions.kinds import TokenCost
from pycluster.bench.runners.durability import start_replication
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, info
from pycluster.bench.wire import Connection, encode
from pycluster.client import Cluster
from pycluster.client.protocol.tokens import TokenSession
from pycluster.runtime import clock

PIPELINE = 16
KEYS = 100_000
VALUE = "v" * 100
MEMORY_SAMPLE = 50_000


def measure_token_cost(benchmark: TokenCost, setup: Setup) -> Measurements:
    """Alternate short laps with and without tokens, and return the median ratio of each workload."""
    laps = benchmark.laps_quick if setup.quick else benchmark.laps
    commands: dict[str, Callable[[int], tuple[str, ...]]] = {
        "SET": lambda number: ("SET", f"key:{number:012}", VALUE),
        "INCR": lambda number: ("INCR", f"counter:{number:08}"),
    }
    with setup.server() as server:
        metrics = _measure_memory(server)
        requests = {
            name: [encode(build(number * 7_919 % KEYS)) for number in range(KEYS)]
            for name, build in commands.items()
        }
        for name, encoded in requests.items():
            metrics[f"server cpu, {name}"] = _median_ratio(partial(_server_lap, server, encoded), laps)
        for name, depth in (("one INCR", 1), ("pipelined INCR", 100)):
            metrics[f"client cpu, {name}"] = _median_ratio(partial(_client_lap, server, depth), laps)
        with setup.replica() as replica:
            start_replication(replica.port, server.port)
            metrics["server cpu, SET with a replica"] = _median_ratio(
                partial(_server_lap, server, requests["SET"]), laps
            )
    return metrics


def _median_ratio(lap: Callable[[bool], float], laps: int) -> float:
    lap(True)  # creates the keys
    return statistics.median(lap(True) / lap(False) for _ in range(laps))


def _new_session() -> TokenSession:
    return TokenSession(clock.unix_ms(), 0)


def _server_lap(server: Server, requests: list[bytes], with_tokens: bool) -> float:
    """Return the server's CPU time for the requests. Each pipeline acknowledges the previous one."""
    session, batches = _new_session(), []
    for first in range(0, len(requests), PIPELINE):
        batch = requests[first : first + PIPELINE]
        if with_tokens:
            session.acknowledged = session.next_sequence
            batch = [session.wrap(request, session.reserve()) for request in batch]
        batches.append(b"".join(batch))
    with Connection(server.port) as connection:
        before_ns = processes.cpu_ns(server.pid)
        for payload in batches:
            connection.send(payload)
            connection.receive(PIPELINE)
        return processes.cpu_ns(server.pid) - before_ns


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
            before = int(info(server.port, "memory")["used_memory"])
            connection.run_batches(requests, PIPELINE)
            metrics[name] = (int(info(server.port, "memory")["used_memory"]) - before) / MEMORY_SAMPLE
    return metrics
