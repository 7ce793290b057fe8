"""Cost of a GET over a node's Unix socket relative to TCP, for both the client and the server."""

import time
from collections.abc import Callable

from pycluster.bench.clients.loads import KEYS, Load, Node
from pycluster.bench.processes import cpu_ns
from pycluster.bench.runners.cluster.lifecycle import primary_and_replica
from pycluster.bench.servers import server_pid
from pycluster.client import Cluster

ROUNDS = 10
"""TCP and the Unix socket alternate this many times, to even out background load on the machine."""


def _unix_to_tcp_ratio(make_clock: Callable[[int], Callable[[], int]]) -> Load:
    """Build a workload that returns the cost of a GET over the Unix socket divided by its cost over TCP.

    ``make_clock`` takes the server's pid and returns the clock to measure with.
    """

    def load(node: Node, count: int) -> float:
        unix_client, tcp_client = Cluster(*node), Cluster(*node, unix_sockets=False)
        with unix_client, tcp_client:
            primary, _replica = primary_and_replica(unix_client, KEYS[0])
            read_clock = make_clock(server_pid(primary.port))
            elapsed_ns = {unix_client: 0, tcp_client: 0}
            for client in (unix_client, tcp_client) * ROUNDS:
                client.get(KEYS[0])
                start = read_clock()
                for _ in range(count // ROUNDS):
                    client.get(KEYS[0])
                elapsed_ns[client] += read_clock() - start
        return elapsed_ns[unix_client] / elapsed_ns[tcp_client]

    return load


UNIX_SOCKET_LOADS: dict[str, tuple[Load, dict[str, Load]]] = {
    "client-unix-server": (_unix_to_tcp_ratio(lambda pid: lambda: cpu_ns(pid)), {}),
    "client-unix-cpu": (_unix_to_tcp_ratio(lambda _pid: time.process_time_ns), {}),
    "client-unix-time": (_unix_to_tcp_ratio(lambda _pid: time.perf_counter_ns), {}),
}
