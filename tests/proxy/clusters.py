"""A cluster with proxy ports, and the faults that tests inject into it."""

import itertools
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Any, cast

import psutil
import redis
from differential.server import Process, Server
from differential.wire import Wire
from support.command_line import CommandLine
from support.processes import kill_process
from support.retries import NO_RETRY
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.client import key_slot
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.directory.bus_state import load_cluster_map
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.testing.local_cluster import LocalCluster

HOST = "127.0.0.1"
MEBIBYTE = 1 << 20


def connect(port: int, **options: Any) -> Any:
    """Return a redis-py client that never retries, so that it raises every error."""
    return redis.Redis(HOST, port, retry=NO_RETRY, socket_timeout=2 * WAIT_TIMEOUT_S, **options)


class ProxiedCluster:
    """A running cluster with a proxy port of each kind.

    Attributes:
        port: A proxy port that refuses cross-slot transactions.
        per_shard_port: A proxy port with `transactions=per-shard`.
        memcached_port: A memcached port that serves database 0 of the cluster.
        single_shard_port: A proxy port for the shard of the plain port, if the cluster has a plain port.
    """

    def __init__(self, local: LocalCluster, *, timeout_s: int, workers: int) -> None:
        self.local = local
        self.cli = CommandLine(local.directory)
        report = local.status()
        self._node_ports = [node.port for node in report.nodes]
        first = find_free_port_range(4)
        self.port, self.per_shard_port, self.memcached_port, self.single_shard_port = range(first, first + 4)
        ports = [f"{self.port}", f"{self.per_shard_port},transactions=per-shard"]
        ports += [f"{self.single_shard_port}={plain_port}" for plain_port in report.redis_ports]
        self.cli.succeed(
            *("up", "--detach", "--proxy-workers", str(workers)),
            *(arg for port in ports for arg in ("--proxy-port", f"{port},timeout={timeout_s}")),
            *("--memcached-port", f"{self.memcached_port}=cluster,timeout={timeout_s}"),
        )

    def open_port(self, option: str, *, timeout_s: float = WAIT_TIMEOUT_S) -> int:
        """Open a port with `--redis-port` or `--cache-port`, and return its number."""
        port = find_free_port_range(1)
        self.cli.succeed("up", "--detach", option, f"{port},timeout={timeout_s:g}")
        return port

    def server(self, port: int) -> Server:
        """Return a proxy port as a server for the differential tests. The cluster manages its process."""
        return Server("proxy", port, cast(Process, None), self.local.directory)

    def primaries(self) -> list[NodeReport]:
        """Return the primaries that own slots."""
        return [node for node in self.local.status().nodes if node.role == "primary" and node.slots]

    def primary_of(self, key: str) -> NodeReport:
        """Return the primary that owns the slot of `key`."""
        return next(node for node in self.primaries() if _owns(node, key))

    def other_primary(self, key: str) -> NodeReport:
        """Return a primary that does not own the slot of `key`."""
        return next(node for node in self.primaries() if not _owns(node, key))

    def plain_primary(self) -> NodeReport:
        """Return the primary of the plain port's shard."""
        return next(node for node in self.local.status().nodes if node.role == "primary" and node.plain_port)

    def key_per_shard(self, prefix: str) -> list[str]:
        """Return one key for each shard, in the order of `primaries`."""
        keys = (f"{prefix}{number}" for number in itertools.count())
        return [next(key for key in keys if _owns(node, key)) for node in self.primaries()]

    def node_total(self, field: str) -> int:
        """Return the sum of an INFO field over all nodes, which are queried directly."""
        total = 0
        for port in self._node_ports:
            with connect(port) as client:
                total += client.info()[field]
        return total

    def wait_for_blocked_clients(self, count: int) -> None:
        """Wait until the nodes have exactly `count` blocked clients in total."""
        wait_until(lambda: self.node_total("blocked_clients") == count, f"{count} blocked clients")

    def stat(self, name: str) -> int:
        """Return a `proxy_*` field that INFO reports at `port`."""
        with connect(self.port) as client:
            return int(client.info("proxy")[f"proxy_{name}"])

    def proxy_process(self) -> psutil.Process:
        """Return the process that serves the proxy ports."""
        with connect(self.port) as client:
            return psutil.Process(client.info("server")["process_id"])

    def flush(self) -> None:
        """Delete all keys and scripts without using the proxy. Replicas refuse and follow their primaries."""
        for port in self._node_ports:
            with Wire(port) as wire:
                wire.exchange([(b"FLUSHALL",), (b"SCRIPT", b"FLUSH")])

    def kill(self, primary: NodeReport) -> None:
        """Kill a primary, and wait until it has rejoined its shard as a replica."""
        replica = self.wait_for_replica(primary)
        kill_process(primary.pid)
        self.wait_for_replica(replica)

    def switch_over(self, primary: NodeReport) -> None:
        """Promote the replica of a running primary with `CLUSTER FAILOVER`."""
        replica = self.wait_for_replica(primary)
        with Wire(replica.port) as wire:
            assert wire.call(b"CLUSTER", b"FAILOVER").raw == b"+OK\r\n"
        self.wait_for_replica(replica)

    def restart(self, primary: NodeReport) -> None:
        """Restart a primary gracefully, which promotes its replica first."""
        replica = self.wait_for_replica(primary)
        self.local.restart(primary.node_id)
        self.wait_for_replica(replica)

    def move_slots(self, slots: str, target: NodeReport) -> None:
        """Migrate slots, given as for `move-slots`, to the shard of `target`."""
        self.cli.succeed("move-slots", *slots.split(), "--to", str(target.port))

    def wait_for_replica(self, primary: NodeReport) -> NodeReport:
        """Wait until the node is a primary with an in-sync replica, and return that replica."""
        found: list[NodeReport] = []

        def has_replica() -> bool:
            shards = load_cluster_map(self.cli.directory).shards
            in_sync = {
                replica.node_id
                for shard in shards
                if shard.primary_id == primary.node_id and shard.primary_run_id
                for replica in shard.in_sync_set
            }
            nodes = self.local.status().nodes if in_sync else ()
            found[:] = [
                node
                for node in nodes
                if node.node_id in in_sync and (node.primary, node.link) == (primary.name, "up")
            ]
            return bool(found)

        wait_until(has_replica, f"an in-sync replica of {primary.name}")
        return found[0]


@contextmanager
def proxied_cluster(
    *,
    nodes: int,
    replicas: int = 0,
    has_plain_port: bool = False,
    timeout_s: int = int(WAIT_TIMEOUT_S),
    workers: int = 1,
    settings: Mapping[str, str] | None = None,
) -> Iterator[ProxiedCluster]:
    """Run a cluster with proxy ports. The default timeout is long enough for a failover on a busy machine."""
    plain_port = 0 if has_plain_port else None
    # With this node timeout, the cluster does not kill a node that a test has suspended.
    settings = {"cluster-databases": "16", "cluster-node-timeout": "240000", **(settings or {})}
    with LocalCluster(nodes=nodes, replicas=replicas, plain_port=plain_port, settings=settings) as local:
        yield ProxiedCluster(local, timeout_s=timeout_s, workers=workers)


def _owns(node: NodeReport, key: str) -> bool:
    return any(start <= key_slot(key.encode()) <= end for start, end in node.slots)
