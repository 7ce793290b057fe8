"""A cluster with a memory budget, the operations that need the most memory, and a sampler of its usage."""

import contextlib
import os
import shutil
import socket
import threading
from collections.abc import Callable, Iterator
from typing import Any

import attrs

from pycluster.bench.runners.cluster.detached import DetachedCluster
from pycluster.bench.wire import execute
from pycluster.runtime.threads import in_background

PORT_COUNT = 10
SAMPLE_INTERVAL_S = 0.05
SLOW_READ, SLOW_READ_BYTES = b"MGET" + b" {b}report" * 2_000 + b"\r\n", 20 * 10**6


@attrs.frozen
class FullCache:
    """A cluster with a Redis port and a cache port, on `PORT_COUNT` consecutive ports."""

    cluster: DetachedCluster
    first_port: int

    @property
    def redis_port(self) -> int:
        return self.first_port + PORT_COUNT - 2

    @property
    def cache_port(self) -> int:
        return self.first_port + PORT_COUNT - 1

    def running(self, *options: object) -> contextlib.AbstractContextManager[None]:
        """Run the cluster, with further options of `up`."""
        ports = ("--port", self.first_port, "--redis-port", self.redis_port, "--cache-port", self.cache_port)
        return self.cluster.running(*ports, *options)

    def cache_primaries(self) -> list[dict[str, Any]]:
        """Return the status of each primary behind the cache port."""
        return [
            each for each in self.cluster.status()["nodes"] if each["role"] == "primary" and each["slots"]
        ]

    def backup(self) -> None:
        """Take a backup, and delete it."""
        target = self.cluster.directory.with_name("backup")
        self.cluster.run("backup", target)
        shutil.rmtree(target)

    def slow_readers(self, stack: contextlib.ExitStack, count: int) -> Iterator[socket.socket]:
        """Yield connections that have requested 20 MB. Half of the requests use the cache port."""
        execute(self.cache_port, ("SET", "{b}report", os.urandom(5_000).hex()))
        node_ports = [node["port"] for node in self.cache_primaries()]
        for number in range(count):
            for port in node_ports if number % 2 else [self.cache_port]:
                yield self.send(stack, port, SLOW_READ)

    def send(self, stack: contextlib.ExitStack, port: int, request: bytes) -> socket.socket:
        """Send a request on a new connection, without reading the reply."""
        client = stack.enter_context(socket.create_connection(("127.0.0.1", port), self.cluster.timeout_s))
        client.sendall(request)
        return client


@contextlib.contextmanager
def sampling[Sample](read: Callable[[], Sample]) -> Iterator[list[Sample]]:
    """Yield a list to which a thread appends the results of ``read`` during the block."""
    samples = [read()]

    def sample(stop: threading.Event) -> None:
        while not stop.wait(SAMPLE_INTERVAL_S):
            samples.append(read())

    with in_background(sample):
        yield samples
