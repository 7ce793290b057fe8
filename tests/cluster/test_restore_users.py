"""`pycluster restore` gives no access back to a deleted user or a replaced password."""

from pathlib import Path

import pytest
import redis
from support.command_line import CommandLine
from support.ports import free_port


def test_revoked_access_returns_only_on_request(command_line: CommandLine, tmp_path: Path) -> None:
    port, backup = free_port(), str(tmp_path / "backup")

    def users(*logins: str) -> list[str]:
        return [arg for each in logins for arg in ("--user", each.replace(":", " on >") + " ~* +@all")]

    def logins() -> set[str]:
        accepted = set()
        for each in ("omitted:a", "rotated:old", "rotated:new", "deleted:b"):
            name, password = each.split(":")
            with redis.Redis(port=port, username=name, password=password) as client:
                try:
                    client.ping()
                except redis.AuthenticationError:
                    continue
                accepted.add(each)
        return accepted

    start = ("up", "--detach", "--nodes", "1", "--replicas", "0", "--save", "", "--port", str(port))
    command_line.succeed(*start, *users("omitted:a", "rotated:old", "deleted:b"))
    command_line.succeed("backup", backup)
    command_line.succeed("up", *users("rotated:new", "deleted:b"))
    command_line.succeed("acl", "delete", "deleted")
    output = command_line.succeed("restore", backup, "--replace", "--settings")
    assert "has deleted them (--users restores them): deleted, omitted" in output
    assert "other passwords or rules for them (--users restores them): rotated" in output
    assert logins() == {"rotated:new"}
    command_line.succeed("restore", backup, "--users")
    assert logins() == {"omitted:a", "rotated:old", "deleted:b"}


@pytest.mark.extended("the same rule at a running cluster")
def test_user_omitted_at_a_restart_stays_deleted(command_line: CommandLine, tmp_path: Path) -> None:
    start = ("up", "--detach", "--nodes", "1", "--replicas", "0", "--save", "", "--port", str(free_port()))
    command_line.succeed(*start, "--user", "old on >a ~* +@all")
    command_line.succeed("backup", str(tmp_path / "backup"))
    command_line.succeed("down")
    command_line.succeed(*start, "--user", "new on >b ~* +@all")
    assert "(--users restores them): old" in command_line.succeed("restore", str(tmp_path / "backup"))
