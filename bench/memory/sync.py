"""Compares the time of a full sync through a file with that of a full sync into a second keyspace."""

import argparse
import statistics
import time

from pycluster.bench.memory.servers import (
    force_full_sync,
    info,
    run_command,
    wait_for_full_sync,
    wait_until,
    write_random_keys,
)
from pycluster.supervisor.testing.local_cluster import LocalCluster

KEY_OVERHEAD_BYTES = 50


def main() -> None:
    """Print the median times for small and for large values."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--megabytes", type=int, default=1_000, help="the size of the data")
    parser.add_argument("--rounds", type=int, default=5)
    args = parser.parse_args()
    for value_bytes in (100, 1_024):
        with LocalCluster(nodes=2, settings={"enable-debug-command": "yes"}) as cluster:
            ports = {node.role: node.port for node in cluster.status().nodes}
            count = args.megabytes * 10**6 // (value_bytes + KEY_OVERHEAD_BYTES)
            write_random_keys(ports["primary"], count, value_bytes)
            rounds = [_time_both(ports["primary"], ports["replica"]) for _ in range(args.rounds)]
        memory_s, disk_s = map(statistics.median, zip(*rounds, strict=True))
        ratios = [disk / memory for memory, disk in rounds]
        print(
            f"{value_bytes} B values: {memory_s:.2f} s in memory, {disk_s:.2f} s through a file, "
            f"{statistics.median(ratios):.2f}x ({min(ratios):.2f} to {max(ratios):.2f})"
        )


def _time_both(primary: int, replica: int) -> tuple[float, float]:
    return _time_sync(primary, replica, copies=3), _time_sync(primary, replica, copies=1.2)


def _time_sync(primary: int, replica: int, *, copies: float) -> float:
    """Return the seconds that a full sync takes if the replica's limit is `copies` times the data's size."""
    used_bytes = info(primary)["used_memory"]
    run_command(replica, "CONFIG", "SET", "maxmemory", str(int(used_bytes * copies)))
    wait_until(lambda: info(replica)["used_memory_rss"] < used_bytes * 1.3, "the old data to be freed")
    files_count, start_s = info(replica).get("master_syncs_to_disk", 0), time.monotonic()
    wait_for_full_sync(primary, force_full_sync(primary))
    elapsed_s = time.monotonic() - start_s
    if info(replica).get("master_syncs_to_disk", 0) - files_count != (copies < 2):
        raise RuntimeError("the replica chose another destination; check the free memory and disk space")
    return elapsed_s


if __name__ == "__main__":
    main()
