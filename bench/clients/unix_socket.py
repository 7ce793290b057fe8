"""Cost of a GET over a node's Unix socket relative to TCP, for both the client and the server."""

import time
from collections.abc import Callable

from pycluster.bench.clients.loads import KEYS, Load, Node
from pycluster.bench.processes import cpu_ns
from pycluster.bench.runners.cluster.failover import primary_and_replica
from pycluster.bench.servers import info
from pycluster.client import Cluster

LAPS = 10
"""TCP and the Unix socket alternate this many times, to even out background load on the machine."""


def _by_tcp(clock_of: Callable[[int], Callable[[], int]]) -> Load:
    """Build a workload that returns the cost of a GET over the Unix socket divided by its cost over TCP.

    ``clock_of`` takes the server's pid and returns the clock to measure with.
    """

    def load(node: Node, count: int) -> float:
        near, far = Cluster(*node), Cluster(*node, unix_sockets=False)
        with near, far:
            primary, _replica = primary_and_replica(near, KEYS[0])
            read_clock = clock_of(int(info(primary.port, "server")["process_id"]))
            taken = {near: 0, far: 0}
            for client in (near, far) * LAPS:
                client.get(KEYS[0])
                start = read_clock()
                for _ in range(count // LAPS):
                    client.get(KEYS[0])
                taken[client] += read_clock() - start
        return taken[near] / taken[far]

    return load


UNIX_SOCKET_LOADS: dict[str, tuple[Load, dict[str, Load]]] = {
    "client-unix-server": (_by_tcp(lambda pid: lambda: cpu_ns(pid)), {}),
    "client-unix-cpu": (_by_tcp(lambda _pid: time.process_time_ns), {}),
    "client-unix-time": (_by_tcp(lambda _pid: time.perf_counter_ns), {}),
}
