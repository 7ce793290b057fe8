"""Deltas between cluster map versions, so that a message's size depends on the change and not on the map.

The result of applying a delta is verified against a digest of the complete map. A host that applied it to a
different base detects the mismatch and requests the complete map.
"""

from collections.abc import Callable, Collection, Iterable
from typing import TypeVar

import attrs

from pycluster.cluster.charter.charter import ClusterMap, HostId, HostRecord, MemberRecord, ShardRecord
from pycluster.cluster.charter.common_settings import ClusterSettings
from pycluster.cluster.view import NodeId, ShardId, is_counter
from pycluster.cluster.wire import LATER

R = TypeVar("R", HostRecord, MemberRecord, ShardRecord)


@attrs.frozen(kw_only=True)
class Amendment:
    """The delta from map version `since` to `version`. New records are appended after the existing ones.

    `digest` is the digest of the complete resulting map. The other fields are as in :class:`ClusterMap`, except
    that `common` is None if the cluster-wide settings are unchanged.
    """

    since: int = attrs.field(validator=is_counter)
    version: int = attrs.field(validator=is_counter)
    digest: bytes
    voters: tuple[HostId, ...]
    voters_before: tuple[HostId, ...]
    voters_version: int = attrs.field(validator=is_counter)
    hosts: tuple[HostRecord, ...] = attrs.field(default=(), metadata={LATER: True})
    hosts_gone: tuple[HostId, ...] = attrs.field(default=(), metadata={LATER: True})
    members: tuple[MemberRecord, ...] = attrs.field(default=(), metadata={LATER: True})
    members_gone: tuple[NodeId, ...] = attrs.field(default=(), metadata={LATER: True})
    shards: tuple[ShardRecord, ...] = attrs.field(default=(), metadata={LATER: True})
    shards_gone: tuple[ShardId, ...] = attrs.field(default=(), metadata={LATER: True})
    common: ClusterSettings | None = attrs.field(default=None, metadata={LATER: True})


def amendment_of(older: ClusterMap, newer: ClusterMap) -> Amendment:
    """Compute the delta that turns `older` into `newer`."""
    return Amendment(
        since=older.version,
        version=newer.version,
        digest=newer.digest,
        voters=newer.voters,
        voters_before=newer.voters_before,
        voters_version=newer.voters_version,
        hosts=_entered(older.hosts_by_id.get, newer.hosts, _host_id),
        hosts_gone=_gone(older.hosts_by_id, newer.hosts_by_id),
        members=_entered(older.members_by_id.get, newer.members, _node_id),
        members_gone=_gone(older.members_by_id, newer.members_by_id),
        shards=_entered(older.shards_by_id.get, newer.shards, _shard_id),
        shards_gone=_gone(older.shards_by_id, newer.shards_by_id),
        common=None if older.common == newer.common else newer.common,
    )


def amended(cluster_map: ClusterMap, amendment: Amendment) -> ClusterMap | None:
    """Apply a delta. Return None if it was computed for a different base map."""
    try:
        result = attrs.evolve(
            cluster_map,
            version=amendment.version,
            voters=amendment.voters,
            voters_before=amendment.voters_before,
            voters_version=amendment.voters_version,
            hosts=_merged(cluster_map.hosts, amendment.hosts, amendment.hosts_gone, _host_id),
            members=_merged(cluster_map.members, amendment.members, amendment.members_gone, _node_id),
            shards=_merged(cluster_map.shards, amendment.shards, amendment.shards_gone, _shard_id),
            common=cluster_map.common if amendment.common is None else amendment.common,
        )
    except ValueError:
        return None
    return result if _is_meant(result, amendment) else None


def _is_meant(result: ClusterMap, amendment: Amendment) -> bool:
    return result.digest == amendment.digest


def _entered(
    known: Callable[[str], R | None], records: Iterable[R], id_of: Callable[[R], str]
) -> tuple[R, ...]:
    """Return the records that are new or changed."""
    pairs = ((known(id_of(each)), each) for each in records)
    return tuple(each for before, each in pairs if before is not each and before != each)


def _gone(before: Iterable[str], after: Collection[str]) -> tuple[str, ...]:
    return tuple(each for each in before if each not in after)


def _merged(
    known: Iterable[R], entered: Iterable[R], gone: Collection[str], id_of: Callable[[R], str]
) -> tuple[R, ...]:
    records = {id_of(each): each for each in known}
    for each in gone:
        records.pop(each, None)
    return tuple((records | {id_of(each): each for each in entered}).values())


def _host_id(record: HostRecord) -> str:
    return record.host_id


def _node_id(record: MemberRecord) -> str:
    return record.node_id


def _shard_id(record: ShardRecord) -> str:
    return record.shard_id
