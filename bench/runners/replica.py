"""Runner for the CPU cost that a replica imposes on its primary."""

import statistics

from pycluster.bench import processes, redis_benchmark
from pycluster.bench.definitions.kinds import KEY_RANGE, ReplicaCost
from pycluster.bench.fill import fill
from pycluster.bench.runners.durability import (
    NO_SYNC_DELAY_OPTIONS,
    UNLIMITED_REPLICA_BUFFER,
    start_replication,
)
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import BenchError, Server, info, wait_for

PASSES_PER_ROUND = 3
"""Alternations between the two primaries per round."""
VALUE_BYTES = 100


def measure_replica_cost(benchmark: ReplicaCost, setup: Setup) -> Measurements:
    """Compare a primary that has a replica with a primary that has no replica.

    Two primaries are needed because a primary keeps writing its backlog after its replica disconnects.

    Raises:
        BenchError: A server or the load failed, or the replica lost its link.
    """
    requests = benchmark.requests_quick if setup.quick else benchmark.requests
    options = (*NO_SYNC_DELAY_OPTIONS, *UNLIMITED_REPLICA_BUFFER)
    with (
        setup.server(*options) as replicated,
        setup.server(*options) as standalone,
        setup.replica() as replica,
    ):
        start_replication(replica.port, replicated.port)
        for server in (replicated, standalone):
            fill(server.port, keys=KEY_RANGE, value_size=VALUE_BYTES)
        _wait_for_catch_up(replica, replicated)
        samples = [
            (_cpu_us_per_set(replicated, replica, requests), _cpu_us_per_set(standalone, None, requests))
            for _ in range(PASSES_PER_ROUND)
        ]
        stats = info(replicated.port, "stats")
        if int(stats["sync_full"]) + int(stats["sync_partial_ok"]) != 1:
            raise BenchError(f"the replica of {setup.kind.name} lost its link")
    return {
        "cpu per op": statistics.median(with_replica for with_replica, _ in samples),
        "by that without": statistics.median(
            with_replica / without_replica for with_replica, without_replica in samples
        ),
        "cpu per op without": statistics.median(without_replica for _, without_replica in samples),
    }


def _cpu_us_per_set(primary: Server, replica: Server | None, requests: int) -> float:
    """Return the primary's CPU time per SET, including replication traffic sent after the last reply."""
    before_ns = processes.cpu_ns(primary.pid)
    redis_benchmark.run(primary.port, command=("-t", "set"), requests=requests)
    if replica is not None:
        _wait_for_catch_up(replica, primary)
    return (processes.cpu_ns(primary.pid) - before_ns) / requests / 1_000


def _wait_for_catch_up(replica: Server, primary: Server) -> None:
    def offset(server: Server) -> int:
        return int(info(server.port, "replication").get("master_repl_offset", -1))

    primary_offset = offset(primary)
    wait_for(lambda: offset(replica) >= primary_offset, what="the replica to catch up")
