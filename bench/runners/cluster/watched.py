"""A cluster that serves ``/metrics`` and the console, and asking it for their pages."""

import contextlib
import http.client
from collections.abc import Iterator
from http import HTTPStatus

import attrs

from pycluster.bench.runners.durability import wait_for
from pycluster.bench.servers import BenchError
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.plan.ports import free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster

TIMEOUT_S = 20.0


@attrs.frozen(kw_only=True)
class Watched:
    """The ports of such a cluster, and the pid of the process that serves both pages."""

    node_port: int
    metrics_port: int
    console_port: int
    metrics_pid: int


@contextlib.contextmanager
def watched_cluster(*, nodes: int, replicas: int) -> Iterator[Watched]:
    """Start one, and wait until its console answers; raises BenchError if that never does."""
    port = free_port_range(nodes + 2)
    metrics_port, console_port = port + nodes, port + nodes + 1
    # Settings become options of `up`.
    options = {"metrics-port": str(metrics_port), "console-port": str(console_port)}
    with LocalCluster(nodes=nodes, replicas=replicas, port=port, settings=options) as cluster:
        wait_for(lambda: _serves(console_port), what="the console")
        process = adoption.owner(ClusterDirectory(cluster.directory).metrics_pid_file)
        if process is None:
            raise BenchError("the process that serves the console has ended")
        yield Watched(
            node_port=port, metrics_port=metrics_port, console_port=console_port, metrics_pid=process.pid
        )


def reader(port: int) -> contextlib.closing[http.client.HTTPConnection]:
    """A connection that is kept between requests, as those of Prometheus and of browsers are."""
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S))


def get(connection: http.client.HTTPConnection, path: str) -> bytes:
    """The body of a page; raises BenchError if there is none."""
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read()
    except (OSError, http.client.HTTPException) as exc:
        raise BenchError(f"no answer for {path}: {exc}") from exc
    if response.status != HTTPStatus.OK:
        raise BenchError(f"{path} has status {response.status}: {body.decode(errors='replace').strip()}")
    return body


def _serves(port: int) -> bool:
    with contextlib.suppress(BenchError), reader(port) as connection:
        return bool(get(connection, "/"))
    return False
