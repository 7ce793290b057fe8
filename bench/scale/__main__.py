"""The command line of ``scripts/bench scale``. It runs the steps on as few clusters as possible."""

import argparse
import signal
import sys
from collections.abc import Collection, Iterator
from itertools import chain
from pathlib import Path

from pycluster.bench.entry_point import EXIT_INTERRUPTED
from pycluster.bench.errors import BenchError
from pycluster.bench.scale.capacity import fill, measure_capacity
from pycluster.bench.scale.failover import compare_failovers, crash_primaries
from pycluster.bench.scale.fleet import NODES_PER_HOST, running_fleet
from pycluster.bench.scale.growth import measure_client_errors, measure_data_moved
from pycluster.bench.scale.idle import compare_idle, count_failovers, observe_idle
from pycluster.bench.scale.network import ZONES
from pycluster.bench.scale.results import Result
from pycluster.bench.scale.zone_loss import measure_zone_loss
from pycluster.cluster.map.cluster_map import VOTERS_MAX
from pycluster.supervisor.errors import SupervisorError

LARGE_CLUSTER_STEPS = ("idle", "stability", "failover", "capacity", "zone-cut", "zone-kill")
STEPS = ("moved", "resize", *LARGE_CLUSTER_STEPS)
HOSTS_MIN = VOTERS_MAX + 1
"""The smallest cluster that has a host which is not a voter."""
HOSTS_MAX = 250
MEDIUM_HOSTS, RESIZE_HOSTS = 21, 12
SMALL_MAXMEMORY, LARGE_MAXMEMORY = "12mb", "64mb"


def main() -> int:
    """Print each figure. Return 1 if one misses its floor, and 2 if a measurement fails."""
    options = _parse_arguments()
    steps = options.steps or STEPS
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    status = 0
    try:
        for result in chain(_run_small_clusters(steps, options), _run_large_cluster(steps, options)):
            print(result, flush=True)
            status |= not result.meets_floor
    except (BenchError, SupervisorError) as exc:
        print(f"Error: {exc}", file=sys.stderr)
        return 2
    except KeyboardInterrupt:
        return EXIT_INTERRUPTED
    return status


def _run_small_clusters(steps: Collection[str], options: argparse.Namespace) -> Iterator[Result]:
    if "moved" in steps:
        with running_fleet(HOSTS_MIN + 3, replicas=1, maxmemory=LARGE_MAXMEMORY, logs=options.logs) as fleet:
            fleet.grow_to(HOSTS_MIN)
            yield from measure_data_moved(fleet)
    if "resize" in steps:
        hosts = min(RESIZE_HOSTS, options.hosts)
        with running_fleet(hosts, replicas=1, maxmemory=LARGE_MAXMEMORY, logs=options.logs) as fleet:
            fleet.grow_to(len(ZONES))
            yield measure_client_errors(fleet, hosts)


def _run_large_cluster(steps: Collection[str], options: argparse.Namespace) -> Iterator[Result]:
    """Grow one cluster, and take the baselines on the way. With two replicas, it can lose any zone."""
    if not set(steps).intersection(LARGE_CLUSTER_STEPS):
        return
    keys_per_node = _fill_one_host(options.logs) if "capacity" in steps else 0
    small_gaps_ms = _crash_primaries_of_six_nodes(options) if "failover" in steps else []
    with running_fleet(
        options.hosts, replicas=2, maxmemory=SMALL_MAXMEMORY, logs=options.logs, nodes_per_host=options.nodes
    ) as fleet:
        # The voters are chosen, and get their priority, before the other hosts join.
        fleet.grow_to(HOSTS_MIN)
        periods = []
        for hosts in (HOSTS_MIN, MEDIUM_HOSTS):
            if "idle" in steps and hosts < options.hosts:
                fleet.grow_to(hosts)
                periods.append(observe_idle(fleet, options.idle_seconds))
        fleet.grow_to(options.hosts)
        if "idle" in steps or "stability" in steps:
            seconds = options.stability_seconds if "stability" in steps else options.idle_seconds
            periods.append(observe_idle(fleet, seconds))
        if "idle" in steps:
            yield from compare_idle(periods[0], periods[-1])
        if "stability" in steps:
            yield count_failovers(periods[-1])
        if "failover" in steps:
            gaps_ms = crash_primaries(fleet, options.crashes)
            yield compare_failovers(small_gaps_ms, gaps_ms, options.hosts * options.nodes)
        if "capacity" in steps:
            yield measure_capacity(fleet, keys_per_node)
        if "zone-cut" in steps:
            yield from measure_zone_loss(fleet, is_killed=False)
        if "zone-kill" in steps:
            yield from measure_zone_loss(fleet, is_killed=True)


def _crash_primaries_of_six_nodes(options: argparse.Namespace) -> list[float]:
    with running_fleet(len(ZONES), replicas=2, maxmemory=SMALL_MAXMEMORY, logs=options.logs) as fleet:
        fleet.grow_to(len(ZONES))
        return crash_primaries(fleet, options.crashes)


def _fill_one_host(logs: Path | None) -> int:
    """Return the number of keys that fit into one shard, which is a primary with a replica on one host."""
    with running_fleet(1, replicas=1, maxmemory=SMALL_MAXMEMORY, logs=logs) as fleet:
        fleet.grow_to(1)
        return fill(fleet)


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(prog="scripts/bench scale")
    parser.add_argument("steps", nargs="*", metavar="STEP", help=f"{', '.join(STEPS)}; default: all")
    parser.add_argument("--hosts", type=int, default=50, help="size of the large cluster (default: 50)")
    parser.add_argument(
        "--nodes", type=int, default=NODES_PER_HOST, help="nodes on each of its hosts (default: 2)"
    )
    parser.add_argument("--crashes", type=int, default=9, help="failovers per cluster size (default: 9)")
    parser.add_argument("--idle-seconds", type=float, default=20, help="length of `idle` (default: 20)")
    parser.add_argument(
        "--stability-seconds", type=float, default=600, help="length of `stability` (default: 600)"
    )
    parser.add_argument("--logs", type=Path, help="folder that receives the hosts' logs")
    options = parser.parse_args()
    if unknown := set(options.steps).difference(STEPS):
        parser.error(f"unknown step {min(unknown)}; choose from {', '.join(STEPS)}")
    if not HOSTS_MIN <= options.hosts <= HOSTS_MAX:
        parser.error(f"--hosts must be between {HOSTS_MIN} and {HOSTS_MAX}")
    if min(options.nodes, options.crashes, options.idle_seconds, options.stability_seconds) <= 0:
        parser.error("--nodes, --crashes and the durations must be positive")
    return options


if __name__ == "__main__":
    sys.exit(main())
