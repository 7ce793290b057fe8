"""Which ACL users of a backup are restored."""

from pycluster.transfer.backup.functions_and_users import users_to_restore, users_with_new_passwords

DEFAULT_NOPASS = "user default on nopass ~* &* +@all"
DEFAULT_WITH_PASSWORD = "user default on #1234 ~* &* +@all"
ADA = "user ada on #5678 ~a* resetchannels -@all +get"
OTHER_ADA = "user ada on #9999 ~* resetchannels -@all +get"


def restored(
    backup: list[str], existing: list[str], *, replace: bool = False, is_new: bool = True
) -> list[str]:
    return ["user " + line for line in users_to_restore(backup, existing, replace=replace, is_new=is_new)]


def test_a_new_cluster_gets_all_users():
    assert restored([DEFAULT_WITH_PASSWORD, ADA], [DEFAULT_NOPASS]) == [DEFAULT_WITH_PASSWORD, ADA]


def test_passwordless_default_user_never_replaces_protected_one():
    for replace in (False, True):
        assert restored([DEFAULT_NOPASS], [DEFAULT_WITH_PASSWORD], replace=replace) == []


def test_default_user_is_kept_if_the_target_is_in_use():
    for replace in (False, True):
        assert restored([DEFAULT_WITH_PASSWORD, ADA], [DEFAULT_NOPASS], replace=replace, is_new=False) == [
            ADA
        ]


def test_existing_users_are_overwritten_only_with_replace():
    assert restored([ADA], [OTHER_ADA, DEFAULT_NOPASS]) == []
    assert restored([ADA], [OTHER_ADA, DEFAULT_NOPASS], replace=True) == [ADA]


def test_password_change_is_reported_only_for_existing_users_with_other_passwords():
    lines = [line.removeprefix("user ") for line in (DEFAULT_WITH_PASSWORD, ADA)]
    assert users_with_new_passwords(lines, [DEFAULT_NOPASS]) == ["default"]
    assert users_with_new_passwords(lines, [DEFAULT_WITH_PASSWORD + " -keys", OTHER_ADA]) == ["ada"]
