"""Which ACL users of a backup are restored."""

from pycluster.transfer.backup.functions_and_users import users_to_restore

OPEN = "user default on nopass ~* &* +@all"
CLOSED = "user default on #1234 ~* &* +@all"
ADA = "user ada on #5678 ~a* resetchannels -@all +get"
OTHER_ADA = "user ada on #9999 ~* resetchannels -@all +get"


def wanted(backup: list[str], there: list[str], *, replace: bool = False, is_new: bool = True) -> list[str]:
    return ["user " + line for line in users_to_restore(backup, there, replace=replace, is_new=is_new)]


def test_a_new_cluster_gets_all_users():
    assert wanted([CLOSED, ADA], [OPEN]) == [CLOSED, ADA]


def test_passwordless_default_user_never_replaces_protected_one():
    for replace in (False, True):
        assert wanted([OPEN], [CLOSED], replace=replace) == []


def test_default_user_of_cluster_in_use_is_kept():
    for replace in (False, True):
        assert wanted([CLOSED, ADA], [OPEN], replace=replace, is_new=False) == [ADA]


def test_existing_users_are_overwritten_only_with_replace():
    assert wanted([ADA], [OTHER_ADA, OPEN]) == []
    assert wanted([ADA], [OTHER_ADA, OPEN], replace=True) == [ADA]
