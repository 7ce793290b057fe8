"""Decides how a failover treats a shard whose persistence is off.

A node that was down when persistence was turned off starts with its old settings and loads its old files. If
another node has been the primary since, those files hold overwritten values.
"""

from collections.abc import Mapping

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation, ShardRecord
from pycluster.cluster.messages.incarnations import ReplicationState

_DISABLING_VALUES = {"save": "", "appendonly": "no"}


@attrs.frozen(kw_only=True)
class PersistenceHistory:
    """The cluster map's evidence about a shard's persistence.

    Attributes:
        settings_version: The version of the current cluster-wide settings.
        disabled_version: The map version that last turned off snapshots or the AOF, if the shard still had
            its primary then; otherwise 0.
    """

    settings_version: int = 0
    disabled_version: int = 0

    def suspects(
        self, shard: ShardRecord, reported: Mapping[Incarnation, ReplicationState]
    ) -> dict[Incarnation, ReplicationState]:
        """Return the candidates whose data is a leftover, or may be one once they have applied the settings.

        There are none if the old primary has loaded files, because positions then decide.
        """
        if any(
            each.node_id == shard.primary_id and data.written_unix_ms is not None
            for each, data in reported.items()
        ):
            return {}
        return {
            each: data
            for each, data in reported.items()
            if data.files_settings_version is not None
            and data.files_settings_version < self.disabled_version
            and (not data.has_persistence or (data.settings_version or 0) < self.disabled_version)
        }

    def is_empty_cache(self, reported: Mapping[Incarnation, ReplicationState]) -> bool:
        """Whether there are candidates, and none has keys, files or, under the current settings, persistence.

        Outside the in-sync set, a candidate's keys can be arbitrarily old.
        """
        return bool(reported) and all(
            data.is_memory_only
            and data.keys_count == 0
            and (data.settings_version or 0) >= self.settings_version
            for data in reported.values()
        )


def persistence_history(
    cluster_map: ClusterMap, shard: ShardRecord, served_version: int
) -> PersistenceHistory:
    """Return the history of a shard that has had no running primary after map version `served_version`."""
    host = cluster_map.hosts_by_id[cluster_map.members_by_id[shard.primary_id].host_id]
    if host.is_fenced:
        served_version = min(served_version, host.fence_changed_version - 1)
    version = max(
        (
            each.version
            for each in cluster_map.settings.entries
            if _DISABLING_VALUES.get(each.name.removeprefix(f"port {shard.plain_port} ")) == each.value
        ),
        default=0,
    )
    return PersistenceHistory(
        settings_version=cluster_map.settings.version,
        disabled_version=version if version <= served_version else 0,
    )
