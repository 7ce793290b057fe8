"""Servers for memcached client tests: a cluster with a killable primary, and real memcached."""

import os
import signal
import socket
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import redis
from support.ports import free_port
from support.processes import running
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster


class MemcachedCluster:
    """A cluster with a memcached port that is served by a primary and one replica."""

    def __init__(self) -> None:
        self._cluster = LocalCluster(nodes=2, replicas=1, memcached_port=0)

    def __enter__(self) -> MemcachedCluster:
        self._cluster.start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._cluster.stop()

    @property
    def port(self) -> int:
        """The memcached port."""
        return self._cluster.memcached_address[1]

    def wait_for_replica(self) -> redis.Redis:
        """Wait until the primary has a replica, and return a client connected to the primary's node port."""
        found: list[redis.Redis] = []

        def has_replica() -> bool:
            nodes = self._cluster.status().nodes
            ports = [node.port for node in nodes if node.plain_port and node.role == "primary"]
            found[:] = [redis.Redis(port=port) for port in ports]
            return bool(found) and found[0].info("replication")["connected_slaves"] == 1

        wait_until(has_replica, "a replica")
        return found[0]

    def kill_primary(self) -> None:
        """Kill the primary that serves the port, so that its replica is promoted."""
        with self.wait_for_replica() as client:
            os.kill(client.info("server")["process_id"], signal.SIGKILL)


@contextmanager
def memcached(*options: str) -> Iterator[int]:
    """Run Debian's memcached with one thread, and yield its port."""
    port = free_port()
    command = ["memcached", "-l", "127.0.0.1", "-p", str(port), "-U", "0", "-u", "nobody", "-t", "1"]
    with running([*command, *options], stdout=subprocess.DEVNULL):
        wait_until(lambda: _is_responding(port), "memcached")
        yield port


def _is_responding(port: int) -> bool:
    try:
        with socket.create_connection(("127.0.0.1", port), timeout=1) as connection:
            connection.sendall(b"version\r\n")
            return connection.recv(64).startswith(b"VERSION")
    except OSError:
        return False
