"""What the bus tells its nodes of common users, and whether this host has taken part in their change."""

from pycluster.bus.runner.runner import DECISION_S
from pycluster.cluster.charter.charter import Charter
from pycluster.cluster.charter.common_settings import CommonSetting, CommonSettings
from pycluster.cluster.charter.setting_changes import ChangeSettings
from pycluster.cluster.messages.settings import UserNews
from pycluster.cluster.view import NodeId
from pycluster.runtime.user_lines import COMMON_USER

EXPECTED_MS = int(2 * DECISION_S * 1_000)
"""How long after its trial a change may take to count: other hosts are asked, and then the voters."""
TRIED_MAX = 16
"""How many trials are kept; of those at the same moment, only one comes to count."""


class TriedChanges:
    """The changes of settings that this host has been asked about just now."""

    def __init__(self) -> None:
        self._tried: list[tuple[int, ChangeSettings]] = []

    def note(self, change: ChangeSettings, *, now_ms: int) -> None:
        """This host is asked whether its nodes could follow a change."""
        self._tried = [*self._tried, (now_ms, change)][-TRIED_MAX:]

    def news(
        self, told: CommonSettings | None, charter: Charter, node_id: NodeId, *, now_ms: int
    ) -> UserNews | None:
        """The news for a node that was ``told`` other settings, or none; None if no user has changed."""
        users = _users_in(charter.common)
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
            users=users, is_late=not is_expected, has_absent_copy=_has_absent_copy(charter, node_id)
        )


def _has_absent_copy(charter: Charter, node_id: NodeId) -> bool:
    me = charter.members_by_id.get(node_id)
    return me is not None and any(
        each.shard_id == me.shard_id
        and each.host_id != me.host_id
        and charter.hosts_by_id[each.host_id].is_out
        for each in charter.members
    )


def _users_in(common: CommonSettings) -> tuple[CommonSetting, ...]:
    return tuple(each for each in common.entries if each.name.startswith(COMMON_USER))
