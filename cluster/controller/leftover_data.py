"""Decides how a failover treats a shard whose persistence is off.

A node that was down when persistence was turned off starts with its old settings and loads its old files. If
another node has been the primary since, those files hold overwritten values. So does any copy of a cache that
has missed a write.
"""

from collections.abc import Mapping

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.messages.incarnations import FinalPosition, ReplicationState
from pycluster.cluster.view import NodeId

_DISABLING_VALUES = {"save": "", "appendonly": "no"}


@attrs.frozen(kw_only=True)
class PersistenceHistory:
    """The cluster map's evidence about a shard's persistence.

    Attributes:
        settings_version: The version of the current cluster-wide settings.
        disabled_version: The map version that last turned off snapshots or the AOF, if the shard still had
            its primary then; otherwise 0.
        changed_version: The map version that last changed either setting.
    """

    settings_version: int = 0
    disabled_version: int = 0
    changed_version: int = 0

    def suspects(
        self, shard: ShardRecord, reported: Mapping[Incarnation, ReplicationState]
    ) -> dict[Incarnation, bool]:
        """Return the candidates whose data is a leftover (True), or may be one once they have applied the
        settings (False).

        There are none if the old primary has loaded files, because positions then decide.
        """
        primary = next((data for each, data in reported.items() if each.node_id == shard.primary_id), None)
        if primary is not None and primary.written_unix_ms is not None and not is_blank(primary):
            return {}
        in_sync = {each.node_id for each in shard.in_sync_set}
        suspects = {}
        for each, data in reported.items():
            if data.files_settings_version is None or each.node_id == shard.primary_id:
                continue
            # A replica that missed nothing keeps its files if only the primary's persistence was turned off.
            was_down = each.node_id not in in_sync or data.files_settings_version < self.changed_version
            if primary is not None and was_down and _is_before_cutoff(data, primary):
                # The map has no evidence if persistence has been turned on again.
                suspects[each] = True
            elif data.files_settings_version < self.disabled_version and (
                not data.has_persistence or (data.settings_version or 0) < self.disabled_version
            ):
                suspects[each] = not data.has_persistence
        return suspects

    def has_current_settings(self, data: ReplicationState) -> bool:
        """Whether a candidate has applied the cluster-wide settings, on which its report depends."""
        return (data.settings_version or 0) >= self.settings_version

    def has_only_empty_candidates(self, reported: Mapping[Incarnation, ReplicationState]) -> bool:
        """Whether there are candidates, and none has keys, files or, under the current settings, persistence.

        Outside the in-sync set, a candidate's keys can be arbitrarily old.
        """
        return bool(reported) and all(
            data.is_memory_only and data.keys_count == 0 and self.has_current_settings(data)
            for data in reported.values()
        )


def persistence_history(
    cluster_map: ClusterMap, shard: ShardRecord, served_version: int
) -> PersistenceHistory:
    """Return the history of a shard that has had no running primary after map version `served_version`."""
    host = cluster_map.hosts_by_id[cluster_map.members_by_id[shard.primary_id].host_id]
    if host.is_fenced:
        served_version = min(served_version, host.fence_changed_version - 1)
    entries = [
        (each.version, each.value == _DISABLING_VALUES[name])
        for each in cluster_map.settings.entries
        if (name := each.name.removeprefix(f"port {shard.plain_port} ")) in _DISABLING_VALUES
    ]
    version = max((each for each, is_off in entries if is_off), default=0)
    return PersistenceHistory(
        settings_version=cluster_map.settings.version,
        disabled_version=version if version <= served_version else 0,
        changed_version=max((each for each, _ in entries), default=0),
    )


def is_blank(data: ReplicationState) -> bool:
    """Whether a node has never held its shard's data, although a start may have created an empty AOF."""
    return not data.keys_count and not data.data_version


def is_outdated_shutdown_file(
    node_id: NodeId, data: ReplicationState, shard: ShardRecord, end: FinalPosition | None
) -> bool:
    """Whether `data` is the snapshot of a cache's clean stop, and the shard may have taken a write since.

    `end` is the final position of the shard's last primary, if it is known.
    """
    if not data.is_from_shutdown or is_blank(data):
        return False
    # Each promotion advances the entry version before the new primary takes a write.
    if node_id == shard.primary_id and data.data_version >= shard.entry_version:
        return False
    is_same_stream = end is not None and end.is_persisted and data.replication_id == end.replication_id
    return not (end is not None and is_same_stream and data.offset >= end.offset)


def is_outdated_cache_replica(
    replica: Incarnation, data: ReplicationState, shard: ShardRecord, end: FinalPosition | None
) -> bool:
    """Whether a replica that is not known to be up to date holds old values of a cache.

    Without the primary's final position, only the in-sync set can show that the replica has kept up.
    """
    is_cached = data.is_live_cache and data.keys_count > 0 and replica != shard.primary
    is_end_known = end is not None and bool(end.replication_id)
    return is_cached and (is_end_known or replica not in shard.in_sync_set)


def _is_before_cutoff(data: ReplicationState, primary: ReplicationState) -> bool:
    """Whether `data` is from before the old primary began to serve without persistence."""
    cutoff = primary.obsolete_version, primary.obsolete_offset
    return data.data_version > 0 and (data.data_version, data.offset) <= cutoff
