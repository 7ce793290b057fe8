"""The ACL user updates that the bus sends to nodes."""

from unit.cluster.plans import node_id, planned_cluster_map

from pycluster.bus.requests.user_updates import COMMIT_WINDOW_MS, ValidatedChanges
from pycluster.cluster.map.changes import apply_changes
from pycluster.cluster.map.fact_names import HORIZON_ENTRY
from pycluster.cluster.map.setting_changes import ChangeSettings

BEFORE = planned_cluster_map()
CHANGE = ChangeSettings(since=0, given={"user ada": "off"})
AFTER, _ = apply_changes(BEFORE, [CHANGE])


def test_non_acl_settings_cause_no_user_update() -> None:
    later, _ = apply_changes(AFTER, [ChangeSettings(since=AFTER.settings.version, given={"hz": "20"})])
    assert ValidatedChanges().user_update(None, BEFORE, node_id(0), now_ms=0) is None
    assert ValidatedChanges().user_update(AFTER.settings, later, node_id(0), now_ms=0) is None


def test_user_change_counts_as_missed_unless_recently_validated() -> None:
    def is_missed(change: ChangeSettings, *, now_ms: int = 0, is_new_node: bool = False) -> bool:
        validated = ValidatedChanges()
        validated.record(change, now_ms=0)
        update = validated.user_update(
            None if is_new_node else BEFORE.settings, AFTER, node_id(0), now_ms=now_ms
        )
        assert update is not None
        return update.missed_change

    assert not is_missed(CHANGE)
    assert is_missed(CHANGE, now_ms=COMMIT_WINDOW_MS + 1)
    assert is_missed(CHANGE, is_new_node=True)
    assert is_missed(ChangeSettings(since=0, given={"user ada": "on"}))
    assert is_missed(ChangeSettings(since=1, given=CHANGE.given))


def test_unrelated_commit_between_validation_and_commit_is_no_missed_change() -> None:
    validated = ValidatedChanges()
    validated.record(CHANGE, now_ms=0)
    between, _ = apply_changes(BEFORE, [ChangeSettings(since=0, given={"hz": "20"})])
    after, _ = apply_changes(between, [ChangeSettings(since=between.version, given=CHANGE.given)])
    update = validated.user_update(between.settings, after, node_id(0), now_ms=0)
    assert update is not None
    assert not update.missed_change


def test_dropped_tombstone_counts_as_missed_whatever_the_host_has_validated() -> None:
    validated = ValidatedChanges()
    validated.record(ChangeSettings(since=AFTER.version, given={"user bob": "on"}), now_ms=0)
    given = {HORIZON_ENTRY: str(AFTER.version + 1)}
    later, _ = apply_changes(
        AFTER, [ChangeSettings(since=AFTER.version, given=given, taken_back=("user ada",))]
    )
    update = validated.user_update(AFTER.settings, later, node_id(0), now_ms=0)
    assert update is not None
    assert (update.users, update.horizon, update.missed_change) == ((), AFTER.version + 1, True)
