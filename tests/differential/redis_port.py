"""A Redis port as the server under test.

Two tests can fail there, because `MONITOR` and the ACL counters also see the cluster's own connections.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import cast

from differential.server import Process, Server
from support.command_line import CommandLine
from support.waiting import WAIT_TIMEOUT_S

from pycluster.supervisor.testing.local_cluster import LocalCluster

REDIS_PORT_VARIABLE = "PYCLUSTER_DIFFERENTIAL_REDIS_PORT"
"""If this environment variable is set, the `subject` fixture is a Redis port."""


@contextmanager
def running_redis_port() -> Iterator[Server]:
    """Run a cluster without replicas, and yield its Redis port. The cluster manages the port's process."""
    with LocalCluster(
        nodes=1, replicas=0, redis_port=0, settings={"cluster-node-timeout": "240000"}
    ) as cluster:
        _host, port = cluster.redis_address
        CommandLine(cluster.directory).succeed(
            "up", "--detach", "--redis-port", f"{port},timeout={WAIT_TIMEOUT_S:g}"
        )
        yield Server("Redis port", port, cast(Process, None), cluster.directory)
