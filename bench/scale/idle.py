"""Measures the CPU time, traffic and failovers of a cluster without clients."""

import ctypes
import os
import statistics
import time

import attrs

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.scale.fleet import Fleet
from pycluster.bench.scale.network import traffic_bytes
from pycluster.bench.scale.results import Result
from pycluster.chaos.hosts import Host

WARM_UP_S = 5.0
"""The time for the hosts to finish the work of the last plan."""


@attrs.frozen
class Usage:
    """A host's percentage of one core, and the bytes per second that it sends and receives."""

    cpu_percent: float
    bytes_per_s: float

    def __str__(self) -> str:
        return f"{self.cpu_percent:.2f} % of a core and {self.bytes_per_s / 1e3:.1f} kB/s"


@attrs.frozen
class IdlePeriod:
    """An idle period. ``non_voter`` is the median of the hosts that do not vote."""

    hosts_count: int
    seconds: float
    non_voter: Usage
    failovers: int
    map_versions: int


def observe_idle(fleet: Fleet, seconds: float) -> IdlePeriod:
    """Leave the cluster idle for ``seconds``. It must have a host that is not a voter."""
    time.sleep(WARM_UP_S)
    before, coordinator = fleet.cluster_map, fleet.coordinator
    pids = {host: [each.pid for each in host.machine.processes()] for host in fleet.hosts}
    first = {host: _read_counters(host, pids[host]) for host in fleet.hosts}
    time.sleep(seconds)
    usage = {}
    for host, earlier in first.items():
        elapsed_s, cpu_s, traffic = (
            b - a for a, b in zip(earlier, _read_counters(host, pids[host]), strict=True)
        )
        usage[host] = Usage(100 * cpu_s / elapsed_s, traffic / elapsed_s)
    after = fleet.cluster_map
    voters = [host for host in fleet.hosts if host.host_id in before.voters]
    non_voter = _median([each for host, each in usage.items() if host not in voters])
    log(
        f"{len(fleet.hosts)} idle hosts: a non-voter uses {non_voter}, "
        f"a voter {_median([usage[host] for host in voters if host is not coordinator])}, "
        f"the coordinator {usage[coordinator]}; load average {os.getloadavg()[0]:.1f}"
    )
    failovers = sum(shard.config_epoch > before.version for shard in after.shards)
    return IdlePeriod(len(fleet.hosts), seconds, non_voter, failovers, after.version - before.version)


def compare_idle(small: IdlePeriod, large: IdlePeriod) -> list[Result]:
    """Return the growth of a non-voter's CPU time and traffic."""
    sizes = f"of a non-voter, {large.hosts_count} hosts relative to {small.hosts_count}"
    first, last = small.non_voter, large.non_voter
    detail = f"{last}, against {first}"
    return [
        Result(f"idle CPU {sizes}", last.cpu_percent / first.cpu_percent, 2, 1.2, "x", detail),
        Result(f"idle traffic {sizes}", last.bytes_per_s / first.bytes_per_s, 2, 1.2, "x", detail),
    ]


def count_failovers(period: IdlePeriod) -> Result:
    """Return the number of shards that failed over without a fault."""
    name = f"failovers in {period.seconds:g} idle seconds with {period.hosts_count} hosts"
    return Result(
        name, period.failovers, 0, 0, detail=f"{period.map_versions} new versions of the cluster map"
    )


def _median(usage: list[Usage]) -> Usage:
    return Usage(
        statistics.median(each.cpu_percent for each in usage),
        statistics.median(each.bytes_per_s for each in usage),
    )


def _read_counters(host: Host, pids: list[int]) -> tuple[float, float, float]:
    """Return the time, the CPU seconds of the processes, and the host's traffic in bytes."""
    return time.monotonic(), sum(map(_cpu_seconds, pids)), sum(traffic_bytes(host.machine))


def _cpu_seconds(pid: int) -> float:
    # /proc counts ticks of 10 ms, which is too coarse for an idle process.
    clock_id = ctypes.c_int()
    if ctypes.CDLL(None).clock_getcpuclockid(pid, ctypes.byref(clock_id)):
        raise BenchError(f"process {pid} exited while the cluster was idle")
    return time.clock_gettime(clock_id.value)
