"""Determines which data is lost by removing lost hosts, for `recover`."""

from collections.abc import Callable, Collection, Iterable

import attrs

from pycluster.cluster.history.loss import is_promoted_empty, is_promoted_out_of_sync
from pycluster.cluster.history.record import FailoverRecord
from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord, RunId, ShardRecord
from pycluster.cluster.map.lost_hosts import surviving_members
from pycluster.cluster.map.replacement import replaced_hosts
from pycluster.cluster.slots import compress_to_ranges
from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.diagnostics.history import LOSS_REPORT_WINDOW_MS, plain_port_of
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.diagnostics.slot_ranges import parse_slots
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.probe import Target, execute

QUERY_TIMEOUT_S = 10.0


@attrs.frozen(kw_only=True)
class Survivor:
    """The state of a remaining node. If it cannot be queried, only `problem` is set."""

    run_id: RunId = ""
    has_keys: bool = False
    problem: str = ""


@attrs.frozen(kw_only=True)
class HostLoss:
    """The shards that cannot continue without the lost hosts, by consequence.

    Attributes:
        emptied: No remaining node has any of their keys.
        outdated: Each remaining node was out of sync, or has restarted from its files.
        promoted: The primary is lost or has restarted, and an in-sync replica remains.
        unacknowledged: The primary remains, but too few in-sync replicas to acknowledge writes.
        split_slots: Slots of remaining shards that were migrating key by key to an `emptied` shard.
    """

    emptied: list[ShardRecord] = attrs.field(factory=list)
    outdated: list[ShardRecord] = attrs.field(factory=list)
    promoted: list[ShardRecord] = attrs.field(factory=list)
    unacknowledged: list[ShardRecord] = attrs.field(factory=list)
    split_slots: list[int] = attrs.field(factory=list)

    @property
    def shards(self) -> list[ShardRecord]:
        """All affected shards."""
        return [*self.emptied, *self.outdated, *self.promoted, *self.unacknowledged]

    def describe_partial_losses(self, format_cmd: Callable[[str], str]) -> list[str]:
        """Describe the consequences for the shards that keep data."""
        lines = []
        for gaps, problem in (
            (KeyspaceGaps().including(self.outdated), "the remaining nodes were not in sync or restarted"),
            (KeyspaceGaps(compress_to_ranges(self.split_slots)), "some keys had migrated to a lost host"),
        ):
            if gaps:
                lines.append(describe_partial_loss(gaps, problem, format_cmd))
        if gaps := KeyspaceGaps().including(self.promoted):
            lines.append(f"{gaps}: a replica takes over, and may lack the latest writes")
        if gaps := KeyspaceGaps().including(self.unacknowledged):
            lines.append(f"{gaps}: writes fail until new replicas can acknowledge them")
        return lines


def describe_partial_loss(gaps: KeyspaceGaps, cause: str, format_cmd: Callable[[str], str]) -> str:
    """Describe slots and ports that may lack some of their keys, with the command that adds them."""
    return (
        f"{gaps}: part of the data may be lost, because {cause}; add the missing keys, "
        f"including those deleted since the backup, with `{format_cmd(gaps.restore_command)}`"
    )


def assess_loss(
    cluster_map: ClusterMap,
    lost: Collection[HostId],
    *,
    ack_replicas: int,
    query: Callable[[MemberRecord], Survivor],
) -> HostLoss:
    """Classify the shards. Raises `SupervisorError` if a node that may have the last copy does not reply.

    The nodes are queried because the map records no restart while the cluster lacks a quorum.
    """
    loss = HostLoss()
    for shard in cluster_map.shards:
        survivors = {each.node_id: each for each in surviving_members(cluster_map, shard, lost)}
        in_sync_count = sum(each.node_id in survivors for each in shard.in_sync_set)
        primary = survivors.get(shard.primary_id)
        if primary is not None and len(survivors) < len(cluster_map.members_by_shard[shard.shard_id]):
            is_down = cluster_map.hosts_by_id[primary.host_id].is_fenced
            if not is_down and query(primary).run_id not in ("", shard.primary_run_id):
                # The primary has restarted, so a lost replica may have had the only complete copy.
                primary = None
        if primary is not None:
            # Automatic placement replaces such replicas before it removes their host.
            is_short = in_sync_count < min(ack_replicas, len(shard.in_sync_set))
            if is_short and not cluster_map.placement.is_auto:
                loss.unacknowledged.append(shard)
            continue
        states = [query(each) for each in survivors.values()] if shard.holds_data else []
        if {each.run_id for each in states} & {each.run_id for each in shard.in_sync_set}:
            loss.promoted.append(shard)
        elif _has_keys(states):
            loss.outdated.append(shard)
        else:
            # A host that joined after the loss has replicas of this shard, but they never synced.
            loss.emptied.append(shard)
            loss.split_slots.extend(each.slot for each in shard.open_slots if each.is_import)
    return loss


def _has_keys(states: Collection[Survivor]) -> bool:
    """Return whether any of these nodes has keys. Raises `SupervisorError` if that is unknown."""
    if any(each.has_keys for each in states):
        return True
    if problems := [each.problem for each in states if each.problem]:
        raise SupervisorError(problems[0])
    return False


def query_survivor(config: ClusterConfig, cluster_map: ClusterMap, member: MemberRecord) -> Survivor:
    """Query a node's incarnation, and whether it has keys or is loading them."""
    if cluster_map.hosts_by_id[member.host_id].is_fenced and replaced_hosts(cluster_map, member.host_id):
        # A node of the other host could reply at this node's address.
        return Survivor(
            problem=f"host {member.host_id:.8} may have the last copy of a shard, but another host has its "
            f"address: bring its disk back, or add --lost {member.host_id:.8}"
        )
    host = cluster_map.hosts_by_id[member.host_id].bus_host if member.host in WILDCARD_HOSTS else member.host
    is_plain = bool(cluster_map.shards_by_id[member.shard_id].plain_port)
    target = Target.for_node(config, host, member.port, is_plain=is_plain)
    try:
        [reply] = execute(target, [("INFO", "server", "persistence", "keyspace")], timeout_s=QUERY_TIMEOUT_S)
    except OSError as exc:
        reply = exc
    if isinstance(reply, Exception):
        return Survivor(
            problem=f"{host}:{member.port} may have the last copy of a shard, but cannot be queried "
            f"({reply}): start it, or name its host with --lost too"
        )
    fields = parse_info_fields(str(reply))
    has_keys = fields.get("loading") == "1" or bool(keys_by_database(fields))
    return Survivor(run_id=fields["run_id"], has_keys=has_keys)


def lossy_failovers(
    failovers: Iterable[FailoverRecord], cluster_map: ClusterMap, lost: Collection[HostId], *, unix_ms: int
) -> list[FailoverRecord]:
    """Return the failovers that promoted an out-of-sync node while a node on a `lost` host was absent.

    With a quorum, a shard continues with the best remaining node, even if that node has restarted empty. The
    cluster map then shows a healthy shard, and only the failover history shows the loss.
    """

    def lacked_lost_node(failover: FailoverRecord) -> bool:
        # A failover can precede the fencing of the host, and without a quorum the host is never fenced.
        is_recent = failover.unix_ms >= unix_ms - LOSS_REPORT_WINDOW_MS
        return any(
            is_recent or (host.is_fenced and failover.map_version >= host.fence_changed_version)
            for member in cluster_map.members_by_shard.get(failover.shard_id, ())
            if member.host_id in lost
            and cluster_map.display_names_by_id[member.node_id] not in failover.offsets
            for host in [cluster_map.hosts_by_id[member.host_id]]
        )

    return [
        each
        for each in failovers
        if is_promoted_out_of_sync(each)
        # A primary that has restarted from its own files would not have gained data from the lost host.
        and (each.before_id != each.after_id or is_promoted_empty(each))
        and gaps_of(each)
        and lacked_lost_node(each)
    ]


def gaps_of(failover: FailoverRecord) -> KeyspaceGaps:
    """Return the slots or the port that the shard served at the time of the failover."""
    if port := plain_port_of(failover):
        return KeyspaceGaps(ports=(port,))
    return KeyspaceGaps(() if failover.slots == "no slots" else parse_slots([failover.slots]))
