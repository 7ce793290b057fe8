"""Runner for the CPU cost that a replica imposes on its primary."""

import contextlib
import statistics

from pycluster.bench import processes, redis_benchmark
from pycluster.bench.fill import fill
from pycluster.bench.rows.kinds import KEY_RANGE, ReplicaCost
from pycluster.bench.runners.durability import AT_ONCE, ROOMY, follow, wait_for
from pycluster.bench.servers import BenchError, Server, ServerKind, info, running

TURNS = 3
"""Alternations between the two primaries per round."""
VALUE_BYTES = 100


def replica_cost(
    work: ReplicaCost, kind: ServerKind, *, quick: bool, core: int | None, replica_core: int | None
) -> dict[str, float]:
    """Compare a primary that has a replica with one that does not.

    Two primaries are needed because a primary keeps writing its backlog after its replica disconnects.

    Raises:
        BenchError: A server or the load failed, or the replica lost its link.
    """
    requests = work.requests_quick if quick else work.requests
    with contextlib.ExitStack() as stack:
        followed, alone = (
            stack.enter_context(running(kind, core=core, options=(*AT_ONCE, *ROOMY))) for _ in range(2)
        )
        replica = stack.enter_context(running(kind, core=replica_core))
        follow(replica.port, followed.port)
        for server in (followed, alone):
            fill(server.port, keys=KEY_RANGE, value_size=VALUE_BYTES)
        _catch_up(replica, followed)
        turns = [(_cpu_us(followed, replica, requests), _cpu_us(alone, None, requests)) for _ in range(TURNS)]
        stats = info(followed.port, "stats")
        if int(stats["sync_full"]) + int(stats["sync_partial_ok"]) != 1:
            raise BenchError(f"the replica of {kind.name} lost its link")
    return {
        "cpu per op": statistics.median(one for one, _ in turns),
        "by that without": statistics.median(one / other for one, other in turns),
        "cpu per op without": statistics.median(other for _, other in turns),
    }


def _cpu_us(primary: Server, replica: Server | None, requests: int) -> float:
    """Return the primary's CPU time per SET, including replication traffic sent after the last reply."""
    before_ns = processes.cpu_ns(primary.pid)
    redis_benchmark.run(
        primary.port,
        command=("-t", "set"),
        requests=requests,
        clients=50,
        pipeline=16,
        value_size=VALUE_BYTES,
        key_range=KEY_RANGE,
    )
    if replica is not None:
        _catch_up(replica, primary)
    return (processes.cpu_ns(primary.pid) - before_ns) / requests / 1_000


def _catch_up(replica: Server, primary: Server) -> None:
    def offset(server: Server) -> int:
        return int(info(server.port, "replication").get("master_repl_offset", -1))

    written = offset(primary)
    wait_for(lambda: offset(replica) >= written, what="the replica to catch up")
