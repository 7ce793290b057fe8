"""Runner for the CPU cost that a replica imposes on its primary."""

import contextlib
from collections.abc import Callable, Iterator

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.durability import ReplicaCost
from pycluster.bench.definitions.kinds.loads import KEY_RANGE
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.runners.durability import (
    NO_SYNC_DELAY_OPTIONS,
    UNLIMITED_REPLICA_BUFFER,
    start_replication,
)
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, info, wait_for

VALUE_BYTES = 100
REQUESTS = 64_000


@contextlib.contextmanager
def replica_cost_laps(benchmark: ReplicaCost, setup: Setup) -> Iterator[Lap]:
    """Compare a primary that has a replica with a primary that has no replica.

    Two primaries are needed because a primary keeps writing its backlog after its replica disconnects.

    Raises:
        BenchError: A server or the load failed, or the replica lost its link.
    """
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
        sides = _connect_writers(replicated, replica), _connect_writers(standalone, None)

        def lap(turn: int) -> Measurements:
            with_replica, without_replica = alternate(turn, *sides)
            return {
                "cpu per op": with_replica,
                "cpu relative to no replica": with_replica / without_replica,
                "cpu per op without": without_replica,
            }

        yield lap
        stats = info(replicated.port, "stats")
        if int(stats["sync_full"]) + int(stats["sync_partial_ok"]) != 1:
            raise BenchError(f"the replica of {setup.kind.name} lost its link")


def _connect_writers(primary: Server, replica: Server | None) -> Callable[[], float]:
    """Return a lap that measures the primary's CPU time per SET, until the replica has caught up."""
    run = connect_load(primary.port, [], ops=REQUESTS, pipeline=16, reads=0, value_size=VALUE_BYTES)

    def lap() -> float:
        before_ns = processes.cpu_ns(primary.pid)
        run()
        if replica is not None:
            _wait_for_catch_up(replica, primary)
        return (processes.cpu_ns(primary.pid) - before_ns) / REQUESTS / 1_000

    return lap


def _wait_for_catch_up(replica: Server, primary: Server) -> None:
    def offset(server: Server) -> int:
        return int(info(server.port, "replication").get("master_repl_offset", -1))

    primary_offset = offset(primary)
    wait_for(lambda: offset(replica) >= primary_offset, what="the replica to catch up")
