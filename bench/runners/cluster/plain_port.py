"""Runner for the overhead of a plain port."""

import contextlib
from collections.abc import Iterator
from urllib.parse import urlsplit

from pycluster.bench import processes
from pycluster.bench.definitions.kinds.cluster import PlainPort
from pycluster.bench.definitions.kinds.loads import KEY_RANGE
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.lifecycle import InstalledCluster
from pycluster.bench.runners.laps import Lap, alternate, connect_load
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import Server, ServerKind, server_pid
from pycluster.supervisor.directory.layout import ClusterDirectory


@contextlib.contextmanager
def plain_port_laps(benchmark: PlainPort, setup: Setup) -> Iterator[Lap]:
    """Compare the same load on a plain port and on a standalone node.

    Neither setup has a replica, because replication costs the same for both.
    """
    is_get = benchmark.command == "get"
    with plain_port_cluster(setup.kind) as (port, _directory), setup.server() as standalone:
        node = Server(kind=setup.kind, port=port, pid=server_pid(port))
        processes.pin(node.pid, setup.cores.server)
        sides = []
        for each in (node, standalone):
            fill(each.port, keys=KEY_RANGE, value_size=100)
            sides.append(
                connect_load(each.port, [each], pipeline=16, reads=int(is_get), writes=int(not is_get))
            )

        def lap(turn: int) -> Measurements:
            plain, baseline = alternate(turn, *sides)
            return {name: plain[name] / baseline[name] for name in ("throughput", "cpu per op")}

        yield lap


@contextlib.contextmanager
def plain_port_cluster(kind: ServerKind) -> Iterator[tuple[int, ClusterDirectory]]:
    """Run a cluster with one node, and yield its plain port and directory."""
    with InstalledCluster(kind, nodes=1, replicas=0, plain_port=0) as cluster:
        port = urlsplit(cluster.plain_url).port
        assert port is not None, "the plain port URL must include a port"
        yield port, ClusterDirectory(cluster.directory)
