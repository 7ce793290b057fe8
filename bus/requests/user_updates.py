"""Builds updates of cluster-wide users for the nodes, noting whether this host took part in the change."""

from collections.abc import Sequence

from pycluster.bus.runner.runner import COMMIT_TIMEOUT_S
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import NO_SETTINGS, ClusterSetting, ClusterSettings, SettingsDelta
from pycluster.cluster.map.deleted_users import horizon_of, local_users
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.messages.settings import UsersUpdate
from pycluster.cluster.view import NodeId
from pycluster.runtime.user_lines import USER_SETTING_PREFIX

COMMIT_WINDOW_MS = int(2 * COMMIT_TIMEOUT_S * 1_000)
"""Maximum time from validating a change to its commit, which involves the other hosts and then the voters."""
VALIDATED_CHANGES_MAX = 16
"""How many validated changes to remember. Of several concurrent changes, only one is committed."""


class ValidatedChanges:
    """The setting changes that this host has recently been asked to validate."""

    def __init__(self) -> None:
        self._validated: list[tuple[int, ChangeSettings]] = []

    def record(self, change: ChangeSettings, *, now_ms: int) -> None:
        """Record that this host was asked whether its nodes can apply `change`."""
        recent = (each for each in self._validated if now_ms - each[0] <= COMMIT_WINDOW_MS)
        self._validated = [*recent, (now_ms, change)][-VALIDATED_CHANGES_MAX:]

    def user_update(
        self, sent_settings: ClusterSettings | None, cluster_map: ClusterMap, node_id: NodeId, *, now_ms: int
    ) -> UsersUpdate | None:
        """Return the update for a node that last received the settings ``sent_settings``, or None if no user
        has changed.

        ``sent_settings`` is None if the node has not received any settings yet.
        """
        settings = cluster_map.settings
        horizon = horizon_of(settings)
        if sent_settings is not None and horizon > sent_settings.version:
            # A delta would lack the tombstones that were added and dropped in between, so send all users.
            sent_settings = None
        elif sent_settings is not None:
            horizon = 0
        delta = SettingsDelta.between(sent_settings or NO_SETTINGS, settings)
        users = tuple(each for each in delta.changed if each.name.startswith(USER_SETTING_PREFIX))
        dropped = tuple(name for name in delta.removed if name.startswith(USER_SETTING_PREFIX))
        if not (users or dropped or horizon):
            return None
        return UsersUpdate(
            users=users,
            dropped=dropped,
            horizon=horizon,
            local_users=local_users(each.name for each in delta.changed) if horizon else (),
            missed_change=sent_settings is None or not self._was_validated(sent_settings, users, now_ms),
            has_fenced_replica=_has_peer_on_fenced_host(cluster_map, node_id),
        )

    def _was_validated(self, sent: ClusterSettings, users: Sequence[ClusterSetting], now_ms: int) -> bool:
        """Return whether this host has validated the change of `users`, based on the users in `sent`."""
        changed = {each.name: each.value for each in users}
        # Other entries may be committed between the validation and the commit.
        versions = (each.version for each in sent.entries if each.name.startswith(USER_SETTING_PREFIX))
        users_version = max(versions, default=0)
        return any(
            now_ms - validated_ms <= COMMIT_WINDOW_MS
            and users_version <= change.since <= sent.version
            and changed.items() <= change.given.items()
            for validated_ms, change in self._validated
        )


def _has_peer_on_fenced_host(cluster_map: ClusterMap, node_id: NodeId) -> bool:
    member = cluster_map.members_by_id.get(node_id)
    return member is not None and any(
        each.shard_id == member.shard_id
        and each.host_id != member.host_id
        and cluster_map.hosts_by_id[each.host_id].is_fenced
        for each in cluster_map.members
    )
