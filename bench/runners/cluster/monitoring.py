"""Start a cluster that serves ``/metrics`` and the console, and fetch those pages."""

import contextlib
import http.client
from collections.abc import Iterator
from http import HTTPStatus

import attrs

from pycluster.bench.errors import BenchError
from pycluster.bench.runners.cluster.lifecycle import InstalledCluster
from pycluster.bench.servers import ServerKind, wait_for
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory

TIMEOUT_S = 20.0


@attrs.frozen(kw_only=True)
class MonitoredCluster:
    """The ports of a monitored cluster, and the pid of the process that serves both pages."""

    node_port: int
    metrics_port: int
    console_port: int
    metrics_pid: int


@contextlib.contextmanager
def monitored_cluster(kind: ServerKind, *, nodes: int, replicas: int) -> Iterator[MonitoredCluster]:
    """Start a monitored cluster and wait for its console to respond. Raises `BenchError` on timeout."""
    port = find_free_port_range(nodes + 2)
    metrics_port, console_port = port + nodes, port + nodes + 1
    # `LocalCluster` passes settings to `up` as options.
    options = {"metrics-port": str(metrics_port), "console-port": str(console_port)}
    with InstalledCluster(kind, nodes=nodes, replicas=replicas, port=port, settings=options) as cluster:
        wait_for(lambda: _is_serving(console_port), what="the console")
        process = adoption.lock_holder(ClusterDirectory(cluster.directory).metrics_pid_file)
        if process is None:
            raise BenchError("the process that serves the console has exited")
        yield MonitoredCluster(
            node_port=port, metrics_port=metrics_port, console_port=console_port, metrics_pid=process.pid
        )


def http_connection(port: int) -> contextlib.closing[http.client.HTTPConnection]:
    """Return a keep-alive HTTP connection, as Prometheus and browsers use."""
    return contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S))


def http_get(connection: http.client.HTTPConnection, path: str) -> bytes:
    """Return the response body for ``path``. Raises `BenchError` if the request fails."""
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        body = response.read()
    except (OSError, http.client.HTTPException) as exc:
        raise BenchError(f"GET {path} failed: {exc}") from exc
    if response.status != HTTPStatus.OK:
        raise BenchError(
            f"GET {path} returned status {response.status}: {body.decode(errors='replace').strip()}"
        )
    return body


def _is_serving(port: int) -> bool:
    with contextlib.suppress(BenchError), http_connection(port) as connection:
        return bool(http_get(connection, "/"))
    return False
