"""Which ACL users of a backup are restored."""

import attrs
import pytest

from pycluster.cluster.map.cluster_settings import ClusterSetting, ClusterSettings
from pycluster.cluster.map.fact_names import HORIZON_ENTRY
from pycluster.runtime.user_lines import USER_SETTING_PREFIX
from pycluster.transfer.backup.functions_and_users import (
    defined_users,
    differing_users,
    users_with_new_passwords,
)
from pycluster.transfer.backup.user_restorer import TargetUsers

DEFAULT_NOPASS = "user default on nopass ~* &* +@all"
DEFAULT_WITH_PASSWORD = "user default on #1234 ~* &* +@all"
ADA = "user ada on #5678 ~a* resetchannels -@all +get"
OTHER_ADA = "user ada on #9999 ~* resetchannels -@all +get"


NEW_TARGET = TargetUsers(
    defined=defined_users([DEFAULT_NOPASS]),
    settings=ClusterSettings(),
    accepts_users=True,
    accepts_default_user=True,
)


def settings_with(name, value):
    return ClusterSettings(version=1, entries=(ClusterSetting(name=name, value=value, version=1),))


def test_a_new_cluster_gets_all_users():
    lines = differing_users([DEFAULT_WITH_PASSWORD, ADA], [DEFAULT_NOPASS])
    assert ["user " + line for line in lines] == [DEFAULT_WITH_PASSWORD, ADA]
    assert [NEW_TARGET.refusal(name) for name in ("default", "ada")] == ["", ""]


def test_passwordless_default_user_never_replaces_protected_one():
    assert differing_users([DEFAULT_NOPASS], [DEFAULT_WITH_PASSWORD]) == []


@pytest.mark.parametrize(
    ("name", "state", "reason"),
    [
        ("ada", {"defined": defined_users([OTHER_ADA])}, "other passwords"),
        ("ada", {"settings": settings_with(USER_SETTING_PREFIX + "ada", "")}, "has deleted"),
        ("ada", {"accepts_users": False}, "has keys"),
        ("ada", {"settings": None}, "no complete record"),
        ("ada", {"settings": settings_with(HORIZON_ENTRY, "1")}, "no complete record"),
        ("default", {"accepts_default_user": False}, "without a password"),
        ("default", {"settings": settings_with(USER_SETTING_PREFIX + "default", "on nopass")}, "other passw"),
    ],
)
def test_user_is_skipped_if_it_could_undo_a_revocation(name, state, reason):
    assert reason in attrs.evolve(NEW_TARGET, **state).refusal(name)


def test_password_change_is_reported_only_for_existing_users_with_other_passwords():
    lines = [line.removeprefix("user ") for line in (DEFAULT_WITH_PASSWORD, ADA)]
    assert users_with_new_passwords(lines, [DEFAULT_NOPASS]) == ["default"]
    assert users_with_new_passwords(lines, [DEFAULT_WITH_PASSWORD + " -keys", OTHER_ADA]) == ["ada"]
