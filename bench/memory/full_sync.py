"""Compares the time of a full sync through a file with that of a full sync into a second keyspace."""

import time
from collections.abc import Sequence
from functools import partial

from pycluster.bench.errors import BenchError
from pycluster.bench.fill import fill
from pycluster.bench.runners.laps import run_laps
from pycluster.bench.runners.setup import Measurements
from pycluster.bench.servers import wait_for
from pycluster.bench.suite_runner import Row, Rows
from pycluster.bench.wire import execute, info_number, query_info
from pycluster.supervisor.testing.local_cluster import LocalCluster

KEY_OVERHEAD_BYTES = 50
SYNC_TIMEOUT_S = 900.0
COPIES = {"through a file": 1.2, "in memory": 3.0}
"""The replica's `maxmemory` for each destination, relative to the size of the data."""


def measure(megabytes: int, rounds: int) -> Rows:
    """Yield the times for small and for large values."""
    for value_bytes in (100, 1_024):
        with LocalCluster(nodes=2, settings={"enable-debug-command": "yes"}) as cluster:
            ports = {node.role: node.port for node in cluster.status().nodes}
            keys = megabytes * 10**6 // (value_bytes + KEY_OVERHEAD_BYTES)
            fill(ports["primary"], keys=keys, value_size=value_bytes)
            laps = [partial(_lap, ports["primary"], ports["replica"], each) for each in COPIES.values()]
            measured = run_laps(laps, count=rounds, first_turn=0, warm_up_turns=0)
        yield Row(f"{value_bytes} B values", dict(zip(COPIES, measured, strict=True)))


def resync(primary_ports: Sequence[int]) -> None:
    """Force a full sync of the replicas of all these primaries at once, and wait for its end."""
    counts = {port: info_number(port, "sync_full") for port in primary_ports}
    for port in primary_ports:
        execute(port, ("DEBUG", "CHANGE-REPL-ID"), ("CLIENT", "KILL", "TYPE", "replica"))

    def has_synced(port: int) -> bool:
        fields = query_info(port)
        return int(fields["sync_full"]) > counts[port] and "state=online" in fields.get("slave0", "")

    for port in primary_ports:
        wait_for(partial(has_synced, port), what=f"the replica of port {port}", timeout_s=SYNC_TIMEOUT_S)


def _lap(primary: int, replica: int, copies: float, _turn: int) -> Measurements:
    def count_files() -> int:
        return int(query_info(replica).get("master_syncs_to_disk", 0))

    used_bytes, rss_bytes = info_number(primary, "used_memory"), info_number(primary, "used_memory_rss")
    execute(replica, ("CONFIG", "SET", "maxmemory", str(int(used_bytes * copies))))
    wait_for(
        lambda: info_number(replica, "used_memory_rss") < rss_bytes * 1.3, what="the old data to be freed"
    )
    file_count, start_s = count_files(), time.monotonic()
    resync([primary])
    elapsed_s = time.monotonic() - start_s
    if count_files() - file_count != (copies < 2):
        raise BenchError("the replica chose another destination; check the free memory and disk space")
    return {"full sync (s)": elapsed_s}
