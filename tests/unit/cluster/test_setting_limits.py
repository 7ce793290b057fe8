"""The limits on cluster-wide users and settings, and the compaction of tombstones."""

from collections.abc import Mapping

import attrs
import cbor2
import pytest
from unit.cluster.test_recovery import two_host_cluster_map

from pycluster.cluster.map import cluster_settings, setting_limits
from pycluster.cluster.map.changes import ChangeRejectedError
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import UNPACKED_LENGTH_MAX, ClusterSetting, ClusterSettings
from pycluster.cluster.map.deleted_users import TOMBSTONES_MAX, horizon_of
from pycluster.cluster.map.delta import MapDelta, apply_delta, compute_delta
from pycluster.cluster.map.fact_names import (
    DUTY_PREFIX,
    LOCAL_USER_PREFIX,
    REGISTERED_HOST_PREFIX,
    START_MARK_PREFIX,
    TOMBSTONE_PREFIX,
)
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.wire import MessageError, from_plain, to_plain

EMPTY = two_host_cluster_map()
FIRST, SECOND = EMPTY.hosts_by_id
MARKERS = {REGISTERED_HOST_PREFIX + host_id: "" for host_id in EMPTY.hosts_by_id}


def commit(before: ClusterMap, given: Mapping[str, str], *, is_restore: bool = False) -> ClusterMap:
    change = ChangeSettings(since=before.settings.version, given=given, is_restore=is_restore)
    return change.apply(attrs.evolve(before, version=before.version + 1))


def full_of_tombstones() -> ClusterMap:
    names = (f"user {number:0123}" for number in range(UNPACKED_LENGTH_MAX // 128))
    entries = tuple(ClusterSetting(name=name, value="", version=index) for index, name in enumerate(names, 1))
    settings = ClusterSettings(version=len(entries), entries=entries)
    return attrs.evolve(EMPTY, version=len(entries), settings=settings)


def test_full_map_accepts_users_and_shrinks_once_all_hosts_have_registered() -> None:
    cluster_map = commit(full_of_tombstones(), {"user ada": "on", REGISTERED_HOST_PREFIX + FIRST: ""})
    assert (cluster_map.settings.is_large, horizon_of(cluster_map.settings)) == (True, 0)
    cluster_map = commit(cluster_map, {REGISTERED_HOST_PREFIX + SECOND: ""})
    assert len(cluster_map.settings.entries) == TOMBSTONES_MAX + len(["ada", "horizon"])


def test_oldest_tombstone_and_its_start_mark_are_dropped_by_the_next_change() -> None:
    deleted = {f"user {number}": "" for number in range(TOMBSTONES_MAX + 1)}
    cluster_map = commit(EMPTY, {**MARKERS, **deleted, f"{START_MARK_PREFIX}user 0": "1"})
    assert cluster_map.settings.by_name().keys() >= deleted.keys()
    names = commit(cluster_map, {"hz": "20"}).settings.by_name()
    assert [name in names for name in ("user 0", f"{START_MARK_PREFIX}user 0")] == [False, False]


def test_entries_about_removed_hosts_are_dropped_except_their_orphaned_duties() -> None:
    def entries(host_id: str) -> dict[str, str]:
        return {f"{TOMBSTONE_PREFIX}{host_id} 7000": "a" * 40, f"{DUTY_PREFIX}{host_id} follows": ""}

    kept = {**entries(FIRST), f"{DUTY_PREFIX}{'9' * 40} backs up": "/backups"}
    assert commit(EMPTY, {**kept, **entries("9" * 40)}).settings.by_name().keys() == kept.keys()


def test_user_limit_counts_local_users_but_not_deleted_ones(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(setting_limits, "USERS_MAX", 2)
    full = commit(
        EMPTY, {"user ada": "on", "user old": "", "user default": "on", f"{LOCAL_USER_PREFIX}bob": ""}
    )
    for name in ("cy", "old"):
        with pytest.raises(ChangeRejectedError, match="the user limit is 2 users"):
            commit(full, {f"user {name}": "on"})
    changed = commit(full, {"user ada": "on +get", "user bob": "on +get"})
    assert commit(changed, {"user ada": "", "user cy": "on"}).settings.find("user cy")


def test_size_limit_refuses_growth_but_no_revocation(monkeypatch: pytest.MonkeyPatch) -> None:
    users = {"user ada": "on nopass ~* +@all", "user bob": "on #1 ~* +@all"}
    monkeypatch.setattr(setting_limits, "SETTINGS_BYTES_MAX", len("".join([*users, *users.values()])))
    full = commit(EMPTY, {**users, f"{LOCAL_USER_PREFIX}cy": ""})
    for growth in ({"hz": "20"}, {"user eve": "off"}, {"user bob": "on #1 #2 ~* +@all"}):
        with pytest.raises(ChangeRejectedError, match="the settings size limit"):
            commit(full, growth)
    revocations = {
        "user ada": "on #1234567890 ~* +@all",
        "user bob": "off #1 ~* +@all -flushall",
        "user cy": "off",
        "user default": "off",
        "user eve": "",
    }
    for name, value in revocations.items():
        full = commit(full, {name: value})
    assert commit(full, {"user bob": "off #2 ~* +@all -flushall"}).settings != full.settings
    assert commit(EMPTY, revocations, is_restore=True).settings.by_name().keys() == revocations.keys()


def test_delta_of_large_settings_has_only_the_changed_entries() -> None:
    before = commit(full_of_tombstones(), {"user ada": "on", "hz": "20"})
    after = ChangeSettings(since=before.version, given={"user bob": "on"}, taken_back=("hz",)).apply(
        attrs.evolve(before, version=before.version + 1)
    )
    plain = to_plain(compute_delta(before, after))
    assert len(repr(plain)) < 1_000
    assert apply_delta(before, from_plain(MapDelta, plain, "delta")) == after


def test_large_settings_are_packed_and_invalid_bytes_are_rejected() -> None:
    cluster_map = commit(full_of_tombstones(), {"user ada": "on"})
    plain = to_plain(cluster_map)
    cluster_settings._recently_packed.clear()
    decoded = from_plain(ClusterMap, plain, "map")
    assert (type(plain["common"]), decoded, decoded.digest) == (bytes, cluster_map, cluster_map.digest)
    for packed in (
        plain["common"][:-1],
        cbor2.dumps(1),
        cbor2.dumps((1, [("a", 1, 1)])),
        cbor2.dumps(("1", [])),
    ):
        with pytest.raises(MessageError, match=r"map\.common is invalid"):
            from_plain(ClusterMap, {**plain, "common": packed}, "map")
