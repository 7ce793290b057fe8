"""Deltas between cluster map versions, so that a message's size depends on the change and not on the map.

The result of applying a delta is verified against a digest of the complete map. A host that applied the delta
to a different base detects the mismatch and requests the complete map.
"""

from collections.abc import Callable, Collection, Iterable

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, HostId, HostRecord, MemberRecord, ShardRecord
from pycluster.cluster.map.cluster_settings import ClusterSettings, SettingsDelta
from pycluster.cluster.map.failover_log import LogDelta
from pycluster.cluster.map.placement import Placement
from pycluster.cluster.view import NodeId, ShardId, is_counter
from pycluster.cluster.wire import LATER, wire_names


@wire_names(
    base_version="since",
    previous_voters="voters_before",
    removed_hosts="hosts_gone",
    removed_members="members_gone",
    removed_shards="shards_gone",
    settings="common",
)
@attrs.frozen(kw_only=True)
class MapDelta:
    """The delta from map version `base_version` to `version`. New records are appended after the existing
    ones.

    `digest` is the digest of the complete resulting map. The other fields are as in :class:`ClusterMap`,
    except that `settings`, `placement` and `failover_log` are None if they are unchanged. Settings that are
    large enough to be packed travel as `settings_delta` instead.
    """

    base_version: int = attrs.field(validator=is_counter)
    version: int = attrs.field(validator=is_counter)
    digest: bytes
    voters: tuple[HostId, ...]
    previous_voters: tuple[HostId, ...]
    voters_version: int = attrs.field(validator=is_counter)
    hosts: tuple[HostRecord, ...] = attrs.field(default=(), metadata={LATER: True})
    removed_hosts: tuple[HostId, ...] = attrs.field(default=(), metadata={LATER: True})
    members: tuple[MemberRecord, ...] = attrs.field(default=(), metadata={LATER: True})
    removed_members: tuple[NodeId, ...] = attrs.field(default=(), metadata={LATER: True})
    shards: tuple[ShardRecord, ...] = attrs.field(default=(), metadata={LATER: True})
    removed_shards: tuple[ShardId, ...] = attrs.field(default=(), metadata={LATER: True})
    settings: ClusterSettings | None = attrs.field(default=None, metadata={LATER: True})
    settings_delta: SettingsDelta | None = attrs.field(default=None, metadata={LATER: True})
    placement: Placement | None = attrs.field(default=None, metadata={LATER: True})
    failover_log: LogDelta | None = attrs.field(default=None, metadata={LATER: True})


def compute_delta(older: ClusterMap, newer: ClusterMap) -> MapDelta:
    """Compute the delta that turns `older` into `newer`."""
    is_changed = older.settings is not newer.settings and older.settings != newer.settings
    is_large = is_changed and newer.settings.is_large
    return MapDelta(
        base_version=older.version,
        version=newer.version,
        digest=newer.digest,
        voters=newer.voters,
        previous_voters=newer.previous_voters,
        voters_version=newer.voters_version,
        hosts=_changed_records(older.hosts_by_id.get, newer.hosts, _host_id),
        removed_hosts=_removed_ids(older.hosts_by_id, newer.hosts_by_id),
        members=_changed_records(older.members_by_id.get, newer.members, _node_id),
        removed_members=_removed_ids(older.members_by_id, newer.members_by_id),
        shards=_changed_records(older.shards_by_id.get, newer.shards, _shard_id),
        removed_shards=_removed_ids(older.shards_by_id, newer.shards_by_id),
        settings=newer.settings if is_changed and not is_large else None,
        settings_delta=SettingsDelta.between(older.settings, newer.settings) if is_large else None,
        placement=None if older.placement == newer.placement else newer.placement,
        failover_log=LogDelta.between(older.failover_log, newer.failover_log),
    )


def apply_delta(cluster_map: ClusterMap, delta: MapDelta) -> ClusterMap | None:
    """Apply a delta. Return None if it was computed for a different base map."""
    log, settings = cluster_map.failover_log, delta.settings or cluster_map.settings
    try:
        result = attrs.evolve(
            cluster_map,
            version=delta.version,
            voters=delta.voters,
            previous_voters=delta.previous_voters,
            voters_version=delta.voters_version,
            hosts=_merge_records(cluster_map.hosts, delta.hosts, delta.removed_hosts, _host_id),
            members=_merge_records(cluster_map.members, delta.members, delta.removed_members, _node_id),
            shards=_merge_records(cluster_map.shards, delta.shards, delta.removed_shards, _shard_id),
            settings=settings if delta.settings_delta is None else delta.settings_delta.apply(settings),
            placement=delta.placement or cluster_map.placement,
            failover_log=log if delta.failover_log is None else delta.failover_log.apply(log),
        )
    except ValueError:
        return None
    return result if _digest_matches(result, delta) else None


def _digest_matches(result: ClusterMap, delta: MapDelta) -> bool:
    return result.digest == delta.digest


def _changed_records[R: (HostRecord, MemberRecord, ShardRecord)](
    known: Callable[[str], R | None], records: Iterable[R], id_of: Callable[[R], str]
) -> tuple[R, ...]:
    """Return the records that are new or changed."""
    pairs = ((known(id_of(each)), each) for each in records)
    return tuple(each for before, each in pairs if before is not each and before != each)


def _removed_ids(before: Iterable[str], after: Collection[str]) -> tuple[str, ...]:
    return tuple(each for each in before if each not in after)


def _merge_records[R: (HostRecord, MemberRecord, ShardRecord)](
    known: Iterable[R], changed: Iterable[R], removed: Collection[str], id_of: Callable[[R], str]
) -> tuple[R, ...]:
    records = {id_of(each): each for each in known}
    for each in removed:
        records.pop(each, None)
    return tuple((records | {id_of(each): each for each in changed}).values())


def _host_id(record: HostRecord) -> str:
    return record.host_id


def _node_id(record: MemberRecord) -> str:
    return record.node_id


def _shard_id(record: ShardRecord) -> str:
    return record.shard_id
