"""ACL users: they exist on all nodes, and never block traffic between nodes."""

from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import redis
from support.advice import follow_advice
from support.command_line import CommandLine
from support.retries import NO_RETRY
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

Up = Callable[..., int]


def _node(port: int, **options: Any) -> Any:
    return redis.Redis(port=port, decode_responses=True, **options)


def _ada(port: int) -> Any:
    return _node(port, username="ada", password="secret")


def test_cluster_works_with_the_default_user_disabled(command_line: CommandLine, tmp_path: Path) -> None:
    """Replication, the supervisor's queries and switchovers all work, with real processes."""
    users = tmp_path / "users.acl"
    users.write_text("user default off\r\nuser ada on >secret ~* &* +@all\r\n")
    port = find_free_port_range(2)
    options = ("--nodes", "2", "--replicas", "1", "--port", str(port), "--aclfile", str(users))
    command_line.succeed("up", "--detach", *options)
    for node_port in (port, port + 1):
        with pytest.raises(redis.exceptions.AuthenticationError):
            _node(node_port, retry=NO_RETRY).ping()
        assert _ada(node_port).acl_whoami() == "ada"
        assert _ada(node_port).config_get("aclfile") == {"aclfile": str(users)}
    _ada(port).set("key", "value")
    assert _ada(port).wait(1, 5_000) == 1
    assert {node["state"] for node in command_line.complete_status()["nodes"]} == {"serving"}
    command_line.succeed("restart", str(port))
    wait_until(lambda: _ada(port + 1).info("replication")["role"] in ("master", "slave"), "role assignment")
    with redis.RedisCluster(
        "127.0.0.1", port, username="ada", password="secret", decode_responses=True
    ) as client:
        assert client.get("key") == "value"
    down = command_line.run("down")
    assert (down.returncode, down.stderr) == (0, "")


@pytest.mark.extended
def test_up_user_option_replaces_the_configured_users(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2)
    pids = command_line.pids()
    result = command_line.run(
        "up", "--user", "ada", "on", ">secret", "~a*", "+@all", "--user", "bob off +trimslots"
    )
    assert (result.returncode, result.stderr) == (0, "user has changed\n")
    assert command_line.pids() == pids
    for node_port in (port, port + 1):
        assert _node(node_port).acl_users() == ["ada", "bob", "default"]
    command_line.succeed("up", "--user", "ada on >other ~* +@read +acl|whoami")
    assert _node(port).acl_users() == ["ada", "default"]
    command_line.succeed("restart", "--rolling")
    assert _node(port).acl_users() == ["ada", "default"]
    assert _node(port, username="ada", password="other").acl_whoami() == "ada"
    refused = command_line.run("up", "--user", "ada", "on", "~a", "secret")
    assert (refused.returncode, refused.stderr.count("\n")) == (2, 1)
    assert "Syntax error" in refused.stderr
    assert "secret" not in refused.stderr
    # An omitted user is deleted even if it has become cluster-wide.
    command_line.succeed("acl", "set", "ada", ">additional")
    command_line.succeed("up", "--user", "bob off")
    assert _node(port).acl_users() == ["bob", "default"]


@pytest.mark.extended
def test_last_given_user_or_aclfile_option_wins(up: Up, command_line: CommandLine, tmp_path: Path) -> None:
    port = up(nodes=1)
    users = tmp_path / "users.acl"
    users.write_text("# ours\nuser bob on nopass ~* &* +@all\n")
    command_line.succeed("up", "--user", "ada on nopass +@all")
    command_line.succeed("up", "--aclfile", str(users))
    assert _node(port).acl_users() == ["bob", "default"]
    command_line.succeed("up", "--user", "eve on nopass +@all")
    assert _node(port).acl_users() == ["default", "eve"]
    command_line.succeed("down")
    command_line.succeed("up", "--detach")
    assert _node(port).acl_users() == ["default", "eve"]
    command_line.succeed("up", "--user", "")
    assert _node(port).acl_users() == ["default"]
    command_line.succeed("up", "--aclfile", str(users))
    users.write_text("user bob on nopass nonsense\n")
    for args in (("up", "--aclfile", str(users)), ("restart", str(port))):
        refused = command_line.run(*args)
        assert (refused.returncode, refused.stderr.count("\n")) == (2, 1)
        assert _node(port).acl_users() == ["bob", "default"]


@pytest.mark.extended
def test_acl_file_overrides_cluster_wide_users(up: Up, command_line: CommandLine, tmp_path: Path) -> None:
    port, users = up(nodes=1), tmp_path / "users.acl"
    command_line.succeed("acl", "set", "bob", "on", ">old")
    command_line.succeed("acl", "set", "default", "resetpass", ">old")
    users.write_text("user ada on >secret +@all\n")
    assert "must define the default user" in command_line.run("up", "--aclfile", str(users)).stderr
    users.write_text("user ada on >secret +@all\nuser default on >new +@all\n")
    for args in (("up", "--aclfile", str(users)), ("restart", str(port))):
        command_line.succeed(*args)
        assert _node(port, password="new").acl_users() == ["ada", "default"]
        for password in (None, "old"):
            with pytest.raises(redis.AuthenticationError):
                _node(port, password=password, retry=NO_RETRY).ping()
    assert "would apply again" in command_line.run("up", "--user", "eve on >secret").stderr
    command_line.succeed("up", "--aclfile", "")
    assert _node(port, password="old").acl_users() == ["bob", "default"]


def test_changed_acl_file_is_reported_and_loaded_without_a_restart(
    up: Up, command_line: CommandLine, tmp_path: Path
) -> None:
    port, users = up("--save", "", nodes=1), tmp_path / "users.acl"
    users.write_text("user ada on >old +@all\n")
    command_line.succeed("up", "--aclfile", str(users))
    pids = command_line.pids()
    users.write_text("user ada on >secret +@all\n")
    follow_advice(command_line, "ada differ from those in the ACL file")
    assert _ada(port).ping()
    users.write_text("user bob on >secret +@all\n")
    command_line.kill_supervisor()
    command_line.succeed("up", "--detach", "--aclfile", str(users))
    assert (_node(port).acl_users(), command_line.pids()) == (["bob", "default"], pids)


@pytest.mark.extended
def test_config_rewrite_persists_users_until_up_replaces_them(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=1)
    node = _node(port)
    node.execute_command("ACL", "SETUSER", "ada", "on", ">a b", "~a\"b'\\*", "+acl|whoami", "(+get ~x)")
    users = node.acl_list()
    node.config_rewrite()
    node_conf = command_line.directory.node_directory(command_line.config.nodes[0]) / "node.conf"
    assert "user ada on #" in node_conf.read_text()
    command_line.succeed("restart", str(port))
    assert node.acl_list() == users
    assert _node(port, username="ada", password="a b").execute_command("ACL WHOAMI") == "ada"
    command_line.succeed("up", "--requirepass", "new")
    command_line.succeed("restart", str(port))
    with pytest.raises(redis.exceptions.AuthenticationError):
        _node(port, retry=NO_RETRY).ping()
    node = _node(port, password="new")
    assert node.acl_users() == ["ada", "default"]
    command_line.succeed("up", "--user", "eve on nopass +@all")
    assert node.acl_users() == ["default", "eve"]
    assert "user" not in node_conf.read_text()


def _is_busy(node: Any) -> bool:
    try:
        node.ping()
    except redis.ResponseError as exc:
        return "busy" in str(exc).lower()
    return False


@pytest.mark.extended
def test_busy_node_receives_user_changes_once_it_responds(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    command_line.succeed(
        *("up", "--detach", "--nodes", "2", "--replicas", "1", "--port", str(port)),
        *("--user", "eve on >secret ~* +@all", "--busy-reply-threshold", "100"),
    )
    change = ("up", "--user", "ada on >secret ~* +@all")
    node = _node(port)
    with ThreadPoolExecutor(1) as pool:
        script = pool.submit(_node(port, socket_timeout=None).eval, "while true do end", 0)
        wait_until(lambda: _is_busy(node), "the BUSY reply")
        for _ in range(2):
            result = command_line.run(*change)
            assert (result.returncode, result.stdout) == (0, "")
            assert f"{port}: not responding" in result.stderr
            assert "will be applied once it responds" in result.stderr
        assert _node(port + 1).acl_users() == ["ada", "default"]
        node.script_kill()
        with pytest.raises(redis.ResponseError, match="killed"):
            script.result()
    wait_until(lambda: node.acl_users() == ["ada", "default"], "the user update on the busy node")
    again = command_line.run(*change)
    assert (again.returncode, "is already running" in again.stderr) == (0, True)


def test_config_file_without_users_warns_that_existing_users_remain(
    up: Up, command_line: CommandLine, tmp_path: Path
) -> None:
    port, file = up("--save", "", nodes=1), tmp_path / "cluster.conf"
    file.write_text("user bob on >b\nuser cy on >c\n")
    assert "until" not in command_line.run("up", "--config", str(file)).stderr
    file.write_text("# nobody\n")
    result = command_line.run("up", "--config", str(file)).stderr
    assert "bob and cy stay until you run `pycluster acl delete bob cy --dir " in result
    command_line.succeed("acl", "delete", "bob", "cy")
    assert "until" not in command_line.run("up", "--config", str(file)).stderr
    assert _node(port).acl_users() == ["default"]
