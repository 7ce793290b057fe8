"""Determines which data the removal of lost hosts gives up, for `recover`."""

from collections.abc import Callable, Collection

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, MemberRecord, ShardRecord
from pycluster.cluster.map.lost_hosts import surviving_members
from pycluster.cluster.slots import compress_to_ranges
from pycluster.cluster.view import WILDCARD_HOSTS
from pycluster.runtime.parsing.info import keys_by_database, parse_info_fields
from pycluster.supervisor.connections.probe import Target, execute
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.errors import SupervisorError

QUERY_TIMEOUT_S = 10.0


@attrs.frozen(kw_only=True)
class HostLoss:
    """The shards that cannot continue without the lost hosts, by consequence.

    Attributes:
        emptied: No remaining node has any of their keys.
        outdated: The primary is lost, and no remaining replica was in sync.
        promoted: The primary is lost, and an in-sync replica remains.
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
            (KeyspaceGaps().including(self.outdated), "only a replica that was not in sync remains"),
            (KeyspaceGaps(compress_to_ranges(self.split_slots)), "some keys had migrated to a lost host"),
        ):
            if gaps:
                lines.append(
                    f"{gaps}: part of the data is lost, because {problem}; add the missing keys, including "
                    f"those deleted since the backup, with `{format_cmd(gaps.restore_command)}`"
                )
        if gaps := KeyspaceGaps().including(self.promoted):
            lines.append(f"{gaps}: a replica takes over, and may lack the latest writes")
        if gaps := KeyspaceGaps().including(self.unacknowledged):
            lines.append(f"{gaps}: writes fail until new replicas can acknowledge them")
        return lines


def assess_loss(
    cluster_map: ClusterMap,
    lost: Collection[HostId],
    *,
    ack_replicas: int,
    has_keys: Callable[[MemberRecord], bool],
) -> HostLoss:
    """Classify the shards. `has_keys` is called for the remaining replicas of each lost primary."""
    loss = HostLoss()
    for shard in cluster_map.shards:
        survivors = {each.node_id: each for each in surviving_members(cluster_map, shard, lost)}
        in_sync_count = sum(each.node_id in survivors for each in shard.in_sync_set)
        if shard.primary_id in survivors:
            # Automatic placement replaces such replicas before it removes their host.
            is_short = in_sync_count < min(ack_replicas, len(shard.in_sync_set))
            if is_short and not cluster_map.placement.is_auto:
                loss.unacknowledged.append(shard)
        elif in_sync_count:
            loss.promoted.append(shard)
        elif shard.holds_data and any(map(has_keys, survivors.values())):
            loss.outdated.append(shard)
        else:
            # A host that joined after the loss has replicas of this shard, but they never synced.
            loss.emptied.append(shard)
            loss.split_slots.extend(each.slot for each in shard.open_slots if each.is_import)
    return loss


def query_has_keys(config: ClusterConfig, cluster_map: ClusterMap, member: MemberRecord) -> bool:
    """Return whether a node has keys or is loading them. Raises `SupervisorError` if it does not reply."""
    host = cluster_map.hosts_by_id[member.host_id].bus_host if member.host in WILDCARD_HOSTS else member.host
    is_plain = bool(cluster_map.shards_by_id[member.shard_id].plain_port)
    target = Target.for_node(config, host, member.port, is_plain=is_plain)
    try:
        [reply] = execute(target, [("INFO", "persistence", "keyspace")], timeout_s=QUERY_TIMEOUT_S)
    except OSError as exc:
        reply = exc
    if isinstance(reply, Exception):
        raise SupervisorError(
            f"{host}:{member.port} may have the last copy of a shard, but cannot be queried ({reply}): start "
            "it, or name its host with --lost too"
        )
    fields = parse_info_fields(str(reply))
    return fields.get("loading") == "1" or bool(keys_by_database(fields))
