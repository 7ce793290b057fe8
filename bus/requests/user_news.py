"""Builds updates of cluster-wide users for the nodes, noting whether this host took part in the change."""

from pycluster.bus.runner.runner import DECISION_S
from pycluster.cluster.charter.charter import ClusterMap
from pycluster.cluster.charter.common_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.charter.setting_changes import ChangeSettings
from pycluster.cluster.messages.settings import UserNews
from pycluster.cluster.view import NodeId
from pycluster.runtime.user_lines import COMMON_USER

EXPECTED_MS = int(2 * DECISION_S * 1_000)
"""Maximum time from validating a change to its commit, which involves the other hosts and then the voters."""
TRIED_MAX = 16
"""How many validated changes to remember. Of several concurrent changes, only one is committed."""


class TriedChanges:
    """The setting changes that this host has recently been asked to validate."""

    def __init__(self) -> None:
        self._tried: list[tuple[int, ChangeSettings]] = []

    def note(self, change: ChangeSettings, *, now_ms: int) -> None:
        """Record that this host was asked whether its nodes can apply `change`."""
        self._tried = [*self._tried, (now_ms, change)][-TRIED_MAX:]

    def news(
        self, told: ClusterSettings | None, cluster_map: ClusterMap, node_id: NodeId, *, now_ms: int
    ) -> UserNews | None:
        """Return the update for a node that last received the settings ``told``, or None if no user has
        changed.

        ``told`` is None if the node has not received any settings yet.
        """
        users = _users_in(cluster_map.common)
        before = set() if told is None else set(_users_in(told))
        changed = {each.name: each.value for each in users if each not in before}
        if not changed:
            return None
        is_expected = told is not None and any(
            now_ms - tried_ms <= EXPECTED_MS
            and change.since == told.version
            and changed.items() <= change.given.items()
            for tried_ms, change in self._tried
        )
        return UserNews(
            users=users, is_late=not is_expected, has_fenced_replica=_has_absent_copy(cluster_map, node_id)
        )


def _has_absent_copy(cluster_map: ClusterMap, node_id: NodeId) -> bool:
    me = cluster_map.members_by_id.get(node_id)
    return me is not None and any(
        each.shard_id == me.shard_id
        and each.host_id != me.host_id
        and cluster_map.hosts_by_id[each.host_id].is_out
        for each in cluster_map.members
    )


def _users_in(common: ClusterSettings) -> tuple[ClusterSetting, ...]:
    return tuple(each for each in common.entries if each.name.startswith(COMMON_USER))
