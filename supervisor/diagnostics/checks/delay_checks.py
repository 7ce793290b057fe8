"""Finds slow disks and throttled CPUs. The buses exchange the delays, so every host reports the same ones."""

import time
from collections.abc import Iterator, Mapping, Sequence

from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.delays import SLOW_DISK_MS, DelayedNode
from pycluster.cluster.messages.findings import Finding, FindingsReply, Remedy
from pycluster.supervisor.configuration.cgroups import cpu_throttling
from pycluster.supervisor.diagnostics.checks.context import ISOLATION, CheckContext
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.wording import join_with_and

DISK_PROBLEM_MS = 1_500
"""A shorter delay is only a note, because a healthy disk has such outliers under load."""
STALL_MS = 2_000
"""Once writes have waited this long, the cluster counts as degraded."""
CPU_DELAY_MS_MIN = 900
"""Per second. A machine that is merely busy stays below this."""
QUOTA_SAMPLE_S = 0.5
QUOTA_THROTTLED_RATIO_MIN = 0.5
BUS_QUOTA = "quota of the local bus"
"""The key for a throttled bus in `Finding.explains` and `Finding.symptom_of`."""

_DISK_REMEDY = Remedy(
    "reduce other I/O on that disk, raise its IOPS and throughput limits, or replace it; do not restart the "
    "processes, which continue when the disk does"
)
_QUOTA_REMEDY = Remedy("raise or remove the CPU limit of the container or the systemd unit")


def delay_of(node_id: str) -> str:
    """Return the key for a node's slowness in `Finding.explains` and `Finding.symptom_of`."""
    return f"delay of {node_id}"


def check_delays(cluster: CheckContext, peers: Mapping[HostRecord, FindingsReply]) -> Iterator[Finding]:
    """Report each host with a slow disk, and each host whose nodes get almost no CPU time."""
    if cluster.bus is None:
        return
    state_writes_ms = {"": cluster.bus.state_write_ms}
    state_writes_ms |= {peer.bus_host: reply.state_write_ms for peer, reply in peers.items()}
    by_address: dict[str, list[DelayedNode]] = {address: [] for address in state_writes_ms}
    for each in cluster.bus.delayed:
        if node := cluster.view.get(each.node_id):
            by_address.setdefault("" if each.node_id in cluster.names else node.bus_host, []).append(each)
    for address, nodes in by_address.items():
        suffix = address and f" on {address}"
        yield from _check_disk(cluster, f"disk{suffix}", nodes, state_writes_ms.get(address, 0))
        yield from _check_cpu(cluster, f"CPU{suffix}", nodes)


def _check_disk(
    cluster: CheckContext, where: str, nodes: Sequence[DelayedNode], state_write_ms: int
) -> Iterator[Finding]:
    state_write_ms = max([state_write_ms, *(each.delays.state_write_ms for each in nodes)])
    stalled = [each for each in nodes if each.delays.write_stall_ms >= SLOW_DISK_MS]
    slow = [each for each in nodes if each.delays.disk_latency_ms >= SLOW_DISK_MS]
    evidence = []
    if stalled:
        stall_ms = max(each.delays.write_stall_ms for each in stalled)
        evidence.append(f"writes to {_ports(cluster, stalled)} have waited for {stall_ms / 1_000:g} s")
    if slow:
        latency_ms = max(each.delays.disk_latency_ms for each in slow)
        evidence.append(f"a write or fsync of {_ports(cluster, slow)} has taken {latency_ms / 1_000:g} s")
    if state_write_ms >= SLOW_DISK_MS:
        evidence.append(f"saving the cluster map has taken {state_write_ms / 1_000:g} s")
    if not evidence:
        return
    problem = f"is slow ({', and '.join(evidence)})"
    if max([state_write_ms, *(each.delays.disk_ms for each in nodes)]) < DISK_PROBLEM_MS:
        yield Finding("slow-disk", where, problem, _DISK_REMEDY, is_note=True)
        return
    affects = (
        cluster.impact(*_ids(stalled), operations="writes")
        or cluster.impact(*_ids(slow), operations="the durability")
        or "failovers"
    )
    explains = _symptoms([each for each in nodes if each.delays.is_disk_slow])
    kind = "stalled-disk" if any(each.delays.write_stall_ms >= STALL_MS for each in nodes) else "slow-disk"
    yield Finding(kind, where, problem, _DISK_REMEDY, affects, explains=explains)


def _check_cpu(cluster: CheckContext, where: str, nodes: Sequence[DelayedNode]) -> Iterator[Finding]:
    # A node that does not reply may be suspended, which has another remedy.
    responsive = (each for each in nodes if each.node_id in cluster.replies)
    if throttled := [each for each in responsive if each.delays.cpu_delay_ms >= CPU_DELAY_MS_MIN]:
        yield Finding(
            "slow-cpu",
            where,
            f"is throttled or overloaded ({_describe_cpu_delay(cluster, throttled)})",
            Remedy("stop other work on that machine, lift any CPU limit, or add cores"),
            cluster.impact(*_ids(throttled), operations="the latency"),
            explains=_symptoms(throttled),
            symptom_of=tuple(f"quota of {key}" for key in _ids(throttled)),
        )


def check_cpu_quota(host: HostState, cluster: CheckContext) -> Iterator[Finding]:
    """Report a cgroup's CPU quota that delays local nodes, which a busy machine never causes. Blocks."""
    delayed = cluster.bus.delayed if cluster.bus else ()
    nodes = [each for each in delayed if each.delays.cpu_delay_ms and each.node_id in host.nodes]
    pids = {each.node_id: host.nodes[each.node_id].identity.pid for each in nodes}
    keys = _throttled_by_quota(pids)
    if throttled := [each for each in nodes if each.node_id in keys]:
        yield Finding(
            "cpu-quota",
            "CPU",
            f"is throttled by a cgroup's quota ({_describe_cpu_delay(cluster, throttled)})",
            _QUOTA_REMEDY,
            cluster.impact(*_ids(throttled), operations="the latency"),
            explains=(*_symptoms(throttled), *(f"quota of {key}" for key in _ids(throttled))),
        )


def check_bus_quota(host: HostState, cluster: CheckContext) -> Iterator[Finding]:
    """Report a CPU quota as the cause of failed bus links. A throttled bus may report no delays. Blocks."""
    if is_bus_throttled(host):
        yield Finding(
            "cpu-quota",
            "CPU",
            "is throttled by a cgroup's quota (it delays the bus, so other hosts may appear unreachable)",
            _QUOTA_REMEDY,
            explains=(ISOLATION, BUS_QUOTA),
            symptom_of=tuple(f"quota of {key}" for key in cluster.names),
        )


def is_bus_throttled(host: HostState) -> bool:
    """Return whether a cgroup's quota throttles this host's bus now. Blocks."""
    return host.bus is not None and bool(_throttled_by_quota({"bus": host.bus.pid}))


def _throttled_by_quota(pids: Mapping[str, int]) -> set[str]:
    """Return the keys of the processes that a cgroup's quota throttles now. Blocks."""
    before = {key: cpu_throttling(pid) for key, pid in pids.items()}
    if not any(each.periods for each in before.values()):
        return set()
    time.sleep(QUOTA_SAMPLE_S)
    ratios = {key: cpu_throttling(pid).ratio_since(before[key]) for key, pid in pids.items()}
    return {key for key, ratio in ratios.items() if ratio >= QUOTA_THROTTLED_RATIO_MIN}


def _describe_cpu_delay(cluster: CheckContext, nodes: Sequence[DelayedNode]) -> str:
    delay_ms = max(each.delays.cpu_delay_ms for each in nodes)
    return f"it delays {_ports(cluster, nodes)} by {delay_ms} ms per second"


def _ports(cluster: CheckContext, nodes: Sequence[DelayedNode]) -> str:
    ports = sorted(node.port for node in map(cluster.view.get, _ids(nodes)) if node)
    return join_with_and([*map(str, ports)])


def _ids(nodes: Sequence[DelayedNode]) -> list[str]:
    return [each.node_id for each in nodes]


def _symptoms(nodes: Sequence[DelayedNode]) -> tuple[str, ...]:
    return (*_ids(nodes), *map(delay_of, _ids(nodes)))
