"""Reports the progress and the problems of automatic placement, for `status` and `doctor`."""

import os
from collections.abc import Iterator, Mapping, Set

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.placement_changes import current_goals, is_placement_pending
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.placement.assessment import describe_weaknesses
from pycluster.cluster.placement.messages import PlacementState
from pycluster.cluster.placement.progress import slots_to_move
from pycluster.supervisor.diagnostics.checks.delay_checks import is_bus_throttled
from pycluster.supervisor.diagnostics.checks.remedies import CommandFormatter
from pycluster.supervisor.diagnostics.fault_tolerance import weakness_note
from pycluster.supervisor.diagnostics.hosts import recover_subcommand
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.monitoring.connections.placement_requests import local_client
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.wording import join_truncated, pluralize

QUERY_TIMEOUT_S = 3.0
EXTRA_REPLICAS_MAX = 2
"""A shard may have this many replicas more than requested, or than one, before `doctor` points it out."""


@attrs.frozen(kw_only=True)
class PlacementReport:
    """The state of automatic placement.

    Attributes:
        replicas_min: The fewest running replicas that any shard has on reachable hosts.
        is_done: No plan is pending and no host is draining.
        draining: The addresses of the hosts that are being removed.
        has_left: This host has been removed from the cluster.
        slots_left: The number of slots that the current plan has yet to move.
        problems: The steps that have failed, and any obstacle to the plan.
        notes: The weaknesses that remain after the last plan, and the hosts that are down. Each has
            the form `problem; remedy`.
    """

    replicas: int
    replicas_min: int
    is_done: bool
    draining: tuple[str, ...]
    has_left: bool = False
    slots_left: int = 0
    running: tuple[str, ...] = ()
    waits_for: str = ""
    problems: tuple[str, ...] = ()
    notes: tuple[str, ...] = ()

    @property
    def progress(self) -> str:
        """A summary of the remaining work."""
        details = [f"draining {join_truncated(self.draining)}"] if self.draining else []
        details += [f"{pluralize(self.slots_left, 'slot')} to move"] if self.slots_left else []
        details += [f"waiting for {self.waits_for}"] if self.waits_for else []
        if (self.is_done or self.problems) and self.replicas_min < self.replicas:
            details.append(f"not met, as a shard has {pluralize(self.replicas_min, 'running replica')}")
        return "; ".join((*details, *self.running)) or ("complete" if self.is_done else "in progress")

    def lines(self) -> list[str]:
        """Format the report for `status`. A removed host has no current report."""
        if self.has_left:
            return []
        summary = f"automatic, {pluralize(self.replicas, 'replica')} per shard: {self.progress}"
        return [f"placement: {line}" for line in (summary, *self.problems, *self.notes)]

    def findings(self) -> Iterator[Finding]:
        """Yield the problems and the notes for `doctor`."""
        remedy = Remedy("resolve the cause; the plan then continues by itself")
        for problem in self.problems:
            yield Finding("plan", "placement", problem, remedy)
        yield from map(weakness_note, self.notes)


def placement_report(host: HostState) -> PlacementReport | None:
    """Query the coordinator for the state of automatic placement. Return None if placement is manual."""
    if host.state is None or not host.state.committed_map.placement.is_auto:
        return None
    if host.state.host_id not in host.state.committed_map.hosts_by_id:
        return attrs.evolve(_report_of_map(host.state.committed_map), has_left=True)
    if host.bus is None:
        return attrs.evolve(_report_of_map(host.state.committed_map), waits_for="this host's bus")
    failed = host.bus_status.failed_nodes if host.bus_status else frozenset()
    try:
        report = report_of(local_client(host.directory, timeout_s=QUERY_TIMEOUT_S).query(), failed)
    except SupervisorError as exc:
        report = attrs.evolve(_report_of_map(host.state.committed_map), waits_for=f"the coordinator ({exc})")
    undrained = tuple(
        describe_undrained_hosts(
            host.state.committed_map,
            {} if host.versions is None else host.versions.problems,
            is_pod="KUBERNETES_SERVICE_HOST" in os.environ,
        )
    )
    if undrained and is_bus_throttled(host):
        # Running hosts appear to be down to a throttled bus, and `recover` would split the cluster.
        return report
    return attrs.evolve(report, notes=(*undrained, *report.notes))


def describe_undrained_hosts(
    cluster_map: ClusterMap, problems: Mapping[str, str], *, is_pod: bool
) -> Iterator[str]:
    """Report the hosts that are down but still have nodes. `problems` holds connection errors by host id,
    which are needed because no host can be fenced without a quorum.
    """
    staying = {member.host_id for member in cluster_map.members} - cluster_map.draining_hosts
    names = [
        host.display_name
        for host in cluster_map.hosts
        if host.host_id in staying
        and (host.is_fenced or problems.get(host.host_id, "").startswith("unreachable"))
    ]
    if not names:
        return
    yield (
        f"{pluralize(len(names), 'host')} down without a drain ({join_truncated(names)}), so copies are "
        f"missing; start each again, or run `{program_name()} {recover_subcommand(cluster_map, problems)}` "
        "if all unreachable hosts have lost their disks"
    )
    if is_pod:
        yield (
            "a scale-down may have deleted these pods; if so, keep their volumes, restore the number of "
            "pods, and then lower `replicas` with `helm upgrade`"
        )


def report_of(state: PlacementState, failed: Set[str] = frozenset()) -> PlacementReport:
    """Build the report from the coordinator's reply and the ids of the `failed` nodes."""
    report, goals = _report_of_map(state.cluster_map, failed), current_goals(state.cluster_map)
    is_known = not state.missing_report
    return attrs.evolve(
        report,
        slots_left=slots_to_move(state.layout, goals) if goals is not None and is_known else 0,
        running=state.running,
        waits_for=state.waits_for,
        problems=state.problems,
        notes=tuple(describe_weaknesses(state.layout)) if report.is_done else (),
    )


def check_auto_placement(host: HostState) -> Iterator[Finding]:
    """Find a stuck plan, any remaining weaknesses, and shards with far more replicas than requested."""
    if (report := placement_report(host)) is not None:
        yield from report.findings()
    elif host.state is not None:
        yield from check_replica_counts(host.state.committed_map, host.config.replicas, host.format_cmd)


def check_replica_counts(
    cluster_map: ClusterMap, requested: int, format_cmd: CommandFormatter
) -> Iterator[Finding]:
    """Point out the shard with the most replicas, if it has far more than `requested`."""
    counts = {
        shard.display_name: len(cluster_map.members_by_shard[shard.shard_id]) - 1
        for shard in cluster_map.shards
        if shard.slots
    }
    name, wanted = max(counts, key=counts.__getitem__, default=""), max(requested, 1)
    if counts.get(name, 0) > wanted + EXTRA_REPLICAS_MAX:
        problem = f"{counts[name]} replicas, although --replicas is {requested}; replicas add no capacity"
        remedy = Remedy(
            "turn the extra replicas into shards",
            format_cmd(f"up --placement auto --replicas {wanted}"),
            needs_supervisor=True,
        )
        yield Finding("many-replicas", f"slots {name}", problem, remedy, is_note=True)


def _report_of_map(cluster_map: ClusterMap, failed: Set[str] = frozenset()) -> PlacementReport:
    draining = [host for host in cluster_map.hosts if host.host_id in cluster_map.draining_hosts]
    reachable = {host.host_id for host in cluster_map.hosts if not host.is_fenced}
    running = {member.node_id for member in cluster_map.members if member.host_id in reachable} - failed
    copies = (
        sum(member.node_id in running for member in cluster_map.members_by_shard[shard.shard_id])
        for shard in cluster_map.shards
        if shard.holds_data
    )
    return PlacementReport(
        replicas=cluster_map.placement.replicas,
        replicas_min=max(min(copies, default=0) - 1, 0),
        is_done=not (draining or is_placement_pending(cluster_map)),
        draining=tuple(f"{host.bus_host}:{host.bus_port}" for host in draining),
    )
