"""Start a cluster of pycluster, Valkey or Redis nodes, and locate its primaries and replicas."""

import contextlib
import functools
import math
import os
from collections.abc import Iterator
from typing import Any

from pycluster.bench.errors import BenchError
from pycluster.bench.servers import (
    ServerKind,
    info,
    is_serving_slots,
    running_server,
    send_inline,
    server_pid,
    wait_for,
)
from pycluster.bench.wire import execute
from pycluster.client import Address, Cluster
from pycluster.supervisor.changes.checks.ports import find_free_port_range
from pycluster.supervisor.testing.local_cluster import LocalCluster

PRIMARIES = 3
CLIENT_TIMEOUT_S = 0.5
"""A paused server keeps its sockets open, so a client without a timeout would hang."""


class InstalledCluster(LocalCluster):
    """A `LocalCluster` that runs the pycluster of ``kind``, which may be that of another commit."""

    def __init__(self, kind: ServerKind, **arguments: Any) -> None:
        super().__init__(**arguments)
        self._interpreter = kind.interpreter


@contextlib.contextmanager
def running_cluster(
    kind: ServerKind,
    node_timeout_ms: int | None,
    *,
    primaries: int = PRIMARIES,
    replicas: int = 1,
    core: int | None = None,
    consistency: str | None = None,
) -> Iterator[list[int]]:
    """Run a cluster with ``replicas`` replicas per primary, optionally on one core, and yield its ports."""
    settings = {} if node_timeout_ms is None else {"cluster-node-timeout": str(node_timeout_ms)}
    if consistency is not None:
        settings["consistency"] = consistency
    nodes = primaries * (1 + replicas)
    with contextlib.ExitStack() as stack:
        if kind.name == "pycluster":
            cluster = stack.enter_context(
                InstalledCluster(kind, nodes=nodes, replicas=replicas, settings=settings)
            )
            ports = [port for _host, port in cluster.addresses]
            if core is not None:
                for port in ports:
                    os.sched_setaffinity(server_pid(port), {core})
        else:
            options = [arg for name, value in settings.items() for arg in (f"--{name}", value)]
            bus_ports = {}
            for _ in range(nodes):
                bus_port = str(find_free_port_range(1))
                node_options = ("--cluster-enabled", "yes", "--cluster-port", bus_port, *options)
                server = stack.enter_context(running_server(kind, core=core, options=node_options))
                bus_ports[server.port] = bus_port
            _form_cluster(bus_ports, primaries)
            ports = list(bus_ports)
        wait_for(lambda: is_healthy(kind, ports), what=f"the {kind.name} cluster to become healthy")
        yield ports


def _form_cluster(bus_ports: dict[int, str], primaries: int) -> None:
    """Form a cluster from Valkey or Redis servers. ``bus_ports`` is keyed by client port."""
    ports, slots_per_primary = list(bus_ports), math.ceil(16_384 / primaries)
    for index, port in enumerate(ports[:primaries]):
        last = min((index + 1) * slots_per_primary, 16_384) - 1
        execute(port, ("CLUSTER", "ADDSLOTSRANGE", str(index * slots_per_primary), str(last)))
    execute(ports[0], *(("CLUSTER", "MEET", "127.0.0.1", str(port), bus_ports[port]) for port in ports[1:]))
    for index, port in enumerate(ports[primaries:]):
        primary = send_inline(ports[index % primaries], b"CLUSTER", b"MYID").split()[1].decode()
        wait_for(functools.partial(_knows_node, port, primary), what="CLUSTER MEET to propagate")
        execute(port, ("CLUSTER", "REPLICATE", primary))


def _knows_node(port: int, node_id: str) -> bool:
    return node_id.encode() in send_inline(port, b"CLUSTER", b"NODES")


def is_healthy(kind: ServerKind, ports: list[int]) -> bool:
    """Return whether all slots are served and every running replica is connected to its primary."""
    alive = [port for port in ports if send_inline(port, b"PING")]
    if kind.name == "pycluster" and len(alive) < len(ports):
        return False
    states = [info(port, "replication") for port in alive]
    links = [state["master_link_status"] for state in states if state.get("role") == "slave"]
    return all(map(is_serving_slots, alive)) and set(links) <= {"up"}


def connect_cluster(ports: list[int], timeout_s: float = CLIENT_TIMEOUT_S) -> Cluster[bytes]:
    """Return a client seeded with all ports, so that it finds the cluster even if some nodes are down."""
    seeds = [("127.0.0.1", port) for port in ports]
    return Cluster("127.0.0.1", ports[0], seeds=seeds, timeout_s=timeout_s)


def primary_and_replica(client: Cluster[bytes], key: str) -> tuple[Address, Address]:
    """Return the addresses of the primary of ``key`` and of its replica."""
    slot = client.execute("CLUSTER", "KEYSLOT", key)
    for start, end, primary, *replicas in client.execute("CLUSTER", "SLOTS"):
        if start <= slot <= end and replicas:
            return Address("127.0.0.1", primary[1]), Address("127.0.0.1", replicas[0][1])
    raise BenchError("the key's primary has no replica")
