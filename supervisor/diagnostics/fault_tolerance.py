"""Reports which zones and hosts a cluster can lose, for `status` and `doctor`."""

from collections.abc import Iterator, Set

from pycluster.cluster.controller.in_sync_set import confirms_in_another_zone
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, ShardRecord
from pycluster.cluster.map.fault_tolerance import ShardRisk, effect_of_losing, hosts_by_zone
from pycluster.cluster.map.placement_changes import is_placement_pending
from pycluster.cluster.map.voters import ZONES_MIN
from pycluster.cluster.messages.findings import Finding, Remedy
from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime.zones import zone_of
from pycluster.supervisor.diagnostics.hosts import lease_problem, recover_subcommand
from pycluster.supervisor.hints import program_name
from pycluster.supervisor.monitoring.host import HostState
from pycluster.supervisor.wording import join_truncated

HOSTS_SHOWN_MAX = 5
"""The number of hosts whose weaknesses are listed."""
UNLABELLED = "the hosts without a zone"
_CONSEQUENCES = {
    ShardRisk.NO_REPLICA: "would have no node left",
    ShardRisk.NOT_IN_SYNC: "would have too few in-sync replicas to fail over",
    ShardRisk.NO_ACKS: "would have too few replicas to acknowledge writes",
}
_SYNC_REMEDY = Remedy("start any stopped hosts and replicas, and wait until the replicas have synced")


def describe_placement(host: HostState) -> list[str]:
    """Describe the losses that the cluster tolerates, and then its weaknesses.

    Empty for a single host, and without a quorum, when the cluster map does not show which hosts are down.
    """
    if host.state is None or len(host.hosts) == 1 or lease_problem(host.directory):
        return []
    failed = host.bus_status.failed_nodes if host.bus_status else frozenset()
    return [
        *describe_fault_tolerance(host.state.committed_map, host.config.ack_replicas, failed),
        *describe_single_zone(host.state.committed_map),
        *(f"{each.where}: {each.problem}; {each.remedy}" for each in _check_losses(host)),
    ]


def check_placement(host: HostState) -> Iterator[Finding]:
    """Report the weaknesses in the placement of a multi-host cluster."""
    if host.state is not None and len(host.hosts) > 1:
        yield from map(weakness_note, describe_single_zone(host.state.committed_map))
    yield from _check_losses(host)


def weakness_note(line: str) -> Finding:
    """Convert a line of `status` of the form `problem; remedy` into a note for `doctor`."""
    problem, _separator, remedy = line.partition("; ")
    return _note("placement", problem, Remedy(remedy))


def _check_losses(host: HostState) -> Iterator[Finding]:
    if (state := host.state) is not None and len(host.hosts) > 1:
        yield from check_recorded_zone(state.committed_map, state.host_id, zone_of(host.config.settings))
        yield from check_fault_tolerance(state.committed_map, host.config.ack_replicas)


def describe_fault_tolerance(cluster_map: ClusterMap, ack_replicas: int, failed: Set[str]) -> list[str]:
    """Describe the losses that a multi-host cluster tolerates, beyond fenced hosts and `failed` nodes."""
    lines = []
    reachable = {host.host_id for host in cluster_map.hosts if not host.is_fenced}

    def can_lose(ids: Set[HostId]) -> bool:
        return bool(ids & reachable) and effect_of_losing(cluster_map, ids, ack_replicas, failed).is_tolerated

    if safe_zones := [zone for zone, hosts in hosts_by_zone(cluster_map).items() if zone and can_lose(hosts)]:
        lines.append(f"can lose {_any_of('zone', safe_zones)} {', '.join(safe_zones)}")
    safe_hosts = [host.display_name for host in cluster_map.hosts if can_lose({host.host_id})]
    if len(safe_hosts) == len(reachable):
        lines.append("can lose any one host")
    elif safe_hosts:
        lines.append(f"can lose {_any_of('host', safe_hosts)} {join_truncated(safe_hosts)}")
    return lines


def _any_of(noun: str, names: list[str]) -> str:
    return noun if len(names) == 1 else f"any one of the {noun}s"


def describe_single_zone(cluster_map: ClusterMap) -> list[str]:
    """Report that no host has a zone label, or that all hosts have the same label."""
    zone, *others = hosts_by_zone(cluster_map)
    if others:
        return []
    if zone:
        return [
            f"not protected against the loss of zone {zone}, which has all hosts; join hosts in other zones"
        ]
    return [
        f"not protected against the loss of a zone: no host has a zone label; {_label_advice(cluster_map)}"
    ]


def _label_advice(cluster_map: ClusterMap) -> str:
    advice = f"run `{program_name()} up --zone NAME` on each"
    with_nodes = {member.host_id for member in cluster_map.members}
    if all(host.zone or host.host_id in with_nodes for host in cluster_map.hosts):
        return advice
    return f"{advice}, but restart a witness with `{program_name()} witness --zone NAME`"


def check_fault_tolerance(cluster_map: ClusterMap, ack_replicas: int) -> Iterator[Finding]:
    """Report the zones and hosts whose loss would stop writes. The findings are notes, because the cluster
    works and its layout may be intentional.
    """
    zones, covered = hosts_by_zone(cluster_map), set[HostId]()
    if len(zones) > 1:
        for zone, hosts in zones.items():
            name = f"zone {zone}" if zone else UNLABELLED
            findings = list(_check_loss(cluster_map, hosts, ack_replicas, name, is_zone=True))
            yield from findings
            covered |= hosts if findings else set()
        yield from _check_labels_and_acks(cluster_map, ack_replicas)
    weak_hosts = (
        list(_check_loss(cluster_map, {host.host_id}, ack_replicas, f"host {host.display_name}"))
        for host in cluster_map.hosts
        if host.host_id not in covered and not host.is_fenced
    )
    for findings in [each for each in weak_hosts if each][:HOSTS_SHOWN_MAX]:
        yield from findings


def check_recorded_zone(cluster_map: ClusterMap, host_id: HostId, zone: str) -> Iterator[Finding]:
    """Report if this host's configured `zone` has not reached the cluster map."""
    if (host := cluster_map.hosts_by_id.get(host_id)) is not None and host.zone != zone:
        remedy = Remedy("start any unreachable hosts")
        yield _note("this host", "its change of zone has not taken effect yet", remedy)


def _check_loss(
    cluster_map: ClusterMap, lost: Set[HostId], ack_replicas: int, name: str, *, is_zone: bool = False
) -> Iterator[Finding]:
    effect, where = effect_of_losing(cluster_map, lost, ack_replicas), f"cannot lose {name}"
    if not effect.has_quorum:
        yield _note(where, "the remaining voters would have no quorum", _quorum_remedy(cluster_map, is_zone))
    for risk, consequence in _CONSEQUENCES.items():
        if shards := [shard for shard, each in effect.shards if each is risk]:
            problem = f"{join_truncated([shard.display_name for shard in shards])} {consequence}"
            remedy = (
                _SYNC_REMEDY
                if risk is ShardRisk.NOT_IN_SYNC
                else _add_replica(cluster_map, shards[0], ack_replicas + 1, is_zone=is_zone)
            )
            yield _note(where, problem, remedy)


def _check_labels_and_acks(cluster_map: ClusterMap, ack_replicas: int) -> Iterator[Finding]:
    if unlabelled := [host.display_name for host in cluster_map.hosts if not host.zone]:
        remedy = Remedy(_label_advice(cluster_map))
        yield _note(UNLABELLED, f"they count as one zone ({join_truncated(unlabelled)})", remedy)
    confined = [
        shard
        for shard in cluster_map.shards
        if ack_replicas
        and shard.holds_data
        and not confirms_in_another_zone(cluster_map, shard, ack_replicas)
    ]
    if confined:
        members = cluster_map.members_by_shard[confined[0].shard_id]
        spans_zones = len({cluster_map.zone_of(member.node_id) for member in members}) > 1
        yield _note(
            join_truncated([shard.display_name for shard in confined]),
            "writes are acknowledged within the primary's zone, as no replica in another zone is in sync",
            _SYNC_REMEDY if spans_zones else _add_replica(cluster_map, confined[0], 1, is_zone=True),
        )


def _quorum_remedy(cluster_map: ClusterMap, is_zone: bool) -> Remedy:
    witness = f"{program_name()} witness --join HOST:BUSPORT --secret-file FILE --bind ADDRESS"
    if is_zone and len(hosts_by_zone(cluster_map)) < ZONES_MIN:
        return Remedy(f"run `{witness} --zone NAME` in a third zone")
    if len(cluster_map.hosts) < ZONES_MIN:
        return Remedy(f"run `{witness}` on a third machine")
    return Remedy("start any unreachable hosts, and wait until the cluster has reassigned its voters")


def _add_replica(
    cluster_map: ClusterMap, shard: ShardRecord, replicas_needed: int, *, is_zone: bool
) -> Remedy:
    """Return the remedy for a shard that needs this many replicas, each in a zone or on a host of its own."""
    where = "a host in another zone" if is_zone else "another host"
    down = {host.host_id for host in cluster_map.hosts if host.is_fenced} - {*cluster_map.lost_hosts}
    is_pending = is_placement_pending(cluster_map)
    # A plan pauses while any node is down.
    members = cluster_map.members if is_pending else cluster_map.members_by_shard[shard.shard_id]
    if any(member.host_id in down for member in members):
        recover = f"{program_name()} {recover_subcommand(cluster_map)}"
        return Remedy(f"start the unreachable hosts, or run `{recover}` if they are lost")
    if cluster_map.placement.is_auto:
        spread = _spread(cluster_map, is_zone)
        join = f"join {where}"
        if spread < replicas_needed:
            join = f"join hosts until {replicas_needed + 1} {'zones' if is_zone else 'hosts'} have nodes"
        if cluster_map.placement.replicas < replicas_needed:
            run = f"run `{program_name()} up --placement auto --replicas {replicas_needed}`"
            return Remedy(run if spread > replicas_needed else f"{join}, and then {run}")
        if is_pending:
            return Remedy(f"let the placement finish, or {join}")
        if spread > replicas_needed:
            return Remedy(f"run `{program_name()} rebalance`, and {join} if that is not enough")
        return Remedy(join)
    primary = cluster_map.members_by_id[shard.primary_id]
    name = primary.node_id if primary.host in WILDCARD_HOSTS else f"{primary.host}:{primary.port}"
    return Remedy(f"run `{program_name()} add-node --replica-of {name}` on {where}")


def _spread(cluster_map: ClusterMap, is_zone: bool) -> int:
    """Return the number of zones or hosts that have nodes and are not being drained."""
    host_ids = {member.host_id for member in cluster_map.members} - cluster_map.draining_hosts
    return len({cluster_map.hosts_by_id[each].zone for each in host_ids} if is_zone else host_ids)


def _note(where: str, problem: str, remedy: Remedy) -> Finding:
    return Finding("placement", where, problem, remedy, is_note=True)
