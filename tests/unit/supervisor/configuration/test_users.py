"""How later user and password options change a cluster's existing users."""

from pathlib import Path
from unittest.mock import Mock

import pytest

from pycluster.supervisor.configuration.settings import describe_changes
from pycluster.supervisor.configuration.users import accepts_password, check_password, with_users
from pycluster.supervisor.diagnostics import cluster_settings
from pycluster.supervisor.errors import InputError

DEFAULT_DISABLED = "default off\nada on #aa ~* +@all"


def test_replacing_users_keeps_default_user_disabled() -> None:
    after = with_users({"user": DEFAULT_DISABLED}, {"user": "bob on #bb"})
    assert after == {"user": "default off\nbob on #bb"}
    assert describe_changes({"user": DEFAULT_DISABLED}, after) == ["user has changed", "deleted users: ada"]
    assert with_users({"user": DEFAULT_DISABLED}, {"user": "default on nopass"}) == {
        "user": "default on nopass"
    }
    assert with_users({"user": DEFAULT_DISABLED}, {"user": ""}) == {"user": ""}


def test_default_user_from_acl_file_is_preserved(tmp_path: Path) -> None:
    users = tmp_path / "users.acl"
    users.write_text("user default on #cc ~* +@all\nuser ada on nopass\n")
    after = with_users({"aclfile": str(users)}, {"user": "bob on #bb"})
    assert after == {"aclfile": "", "user": "default on #cc ~* +@all\nbob on #bb"}
    assert with_users({"user": DEFAULT_DISABLED}, {"aclfile": str(users)}) == {
        "user": "",
        "aclfile": str(users),
    }


def test_requirepass_updates_default_user_wherever_it_is_defined(tmp_path: Path) -> None:
    before = {"user": "default on #aa ~* +@all\nada off"}
    once = with_users(before, {"requirepass": "new"})
    default, ada = once["user"].split("\n")
    assert default.startswith("default on #aa ~* +@all resetpass #11507a0e2f5e69d5dfa40a62a1bd7b6e")
    assert ada == "ada off"
    assert (
        with_users(once, {"requirepass": ""})["user"] == "default on #aa ~* +@all resetpass nopass\nada off"
    )
    assert with_users({"user": "ada off"}, {"requirepass": "new"}) == {"requirepass": "new"}
    users = tmp_path / "users.acl"
    users.write_text("user default on #cc\n")
    with pytest.raises(InputError, match="change its password there"):
        check_password({"aclfile": str(users)}, {"requirepass": "new"})


def test_password_check_uses_the_default_user() -> None:
    settings = with_users({"user": "default on nopass\nada on nopass"}, {"requirepass": "new"})
    assert (
        accepts_password(settings, "new"),
        accepts_password(settings, "old"),
        accepts_password(settings, ""),
    ) == (True, False, False)
    assert accepts_password({"user": "default on nopass"}, "")


def test_newline_in_a_rule_cannot_inject_another_user(monkeypatch):
    replies = {"7000": ["user ada off +select|0\nuser forged on nopass +@all"]}
    monkeypatch.setattr(cluster_settings, "_query_all", lambda *_args: (replies, []))
    cluster_map = Mock(settings=Mock(entries=()))
    assert [each.name for each in cluster_settings.query_users(Mock(), cluster_map)[0]] == ["ada"]
