"""Runners for the time a cluster needs to restore full redundancy."""

import functools
import subprocess
import time

from pycluster.bench.definitions.kinds.cluster import LargeValue, RollingRestart
from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.runners.cluster.lifecycle import (
    PRIMARIES,
    InstalledCluster,
    connect_cluster,
    primary_and_replica,
    running_cluster,
)
from pycluster.bench.runners.setup import Measurements, Setup
from pycluster.bench.servers import info, wait_for
from pycluster.bench.wire import Connection, encode

NODE_TIMEOUT_MS = 15_000
KEY = "b"
CLIENT_TIMEOUT_S = 60.0
VALUE_BYTES = 1_000
RESTART_TIMEOUT_S = 600.0


def measure_large_value(benchmark: LargeValue, setup: Setup) -> Measurements:
    """Measure the time from the reply to one large SET until the replica has the value."""
    size_bytes = benchmark.size_bytes_quick if setup.quick else benchmark.size_bytes
    with (
        running_cluster(setup.kind, NODE_TIMEOUT_MS) as ports,
        connect_cluster(ports, CLIENT_TIMEOUT_S) as client,
    ):
        # Valkey nodes learn about replicas through gossip.
        wait_for(lambda: all(map(_knows_replicas, ports)), what="all nodes to discover the replicas")
        primary, replica = (node.port for node in primary_and_replica(client, KEY))
        with Connection(primary) as connection:
            reply = connection.call(encode(("SET", KEY, "x" * size_bytes)))
        if reply != b"OK":
            raise BenchError(f"unexpected reply to SET from {setup.kind.name}: {reply!r}")
        start = time.monotonic()
        end_offset = int(info(primary, "replication")["master_repl_offset"])
        wait_for(functools.partial(_has_reached_offset, replica, end_offset), what="the replica to catch up")
        return {"replication time": time.monotonic() - start}


def _knows_replicas(port: int) -> bool:
    with Connection(port) as connection:
        slot_ranges = connection.call(encode(("CLUSTER", "SLOTS")))
    return (
        isinstance(slot_ranges, list)
        and len(slot_ranges) == PRIMARIES
        and all(len(slots) > 3 for slots in slot_ranges)
    )


def _has_reached_offset(port: int, offset: int) -> bool:
    """Return whether the replica's link is up and it has reached ``offset``."""
    state = info(port, "replication")
    is_up = state.get("master_link_status") == "up"
    return is_up and int(state.get("slave_repl_offset", "0")) >= offset


def measure_rolling_restart(benchmark: RollingRestart, setup: Setup) -> Measurements:
    """Measure the duration of ``pycluster restart --rolling`` on a cluster that holds data.

    Raises:
        BenchError: The command failed.
    """
    keys = (benchmark.fill_bytes_quick if setup.quick else benchmark.fill_bytes) // VALUE_BYTES
    with InstalledCluster(setup.kind, nodes=benchmark.nodes, replicas=1) as cluster:
        fill(cluster.address[1], keys=keys, value_size=VALUE_BYTES, cluster=True)
        command = (setup.kind.interpreter, "-m", "pycluster.supervisor", "restart", "--rolling")
        start = time.monotonic()
        completed = subprocess.run(
            (*command, "--dir", str(cluster.directory)),
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=RESTART_TIMEOUT_S,
            check=False,
        )
        elapsed_s = time.monotonic() - start
    if completed.returncode:
        raise BenchError(
            f"restart --rolling exited with status {completed.returncode}: {completed.stdout.strip()[-500:]}"
        )
    return {"time": elapsed_s}
