"""`config` and `acl`: cluster-wide settings and users reach all nodes, including those that were down."""

import json
import os
import resource
import signal
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
import redis
from support.advice import follow_advice
from support.command_line import CommandLine
from support.privileges import can_raise_hard_limits
from support.processes import suspended
from support.retries import NO_RETRY
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range

Up = Callable[..., int]
MIB = 2**20


def _node(port: int, **options: Any) -> Any:
    return redis.Redis(port=port, decode_responses=True, **options)


def _value(port: int, name: str = "maxmemory") -> str:
    return str(_node(port).config_get(name)[name])


def _expect_error(command_line: CommandLine, *args: str, status: int = 2) -> str:
    done = command_line.run(*args)
    assert (done.returncode, done.stdout, done.stderr.count("\n")) == (status, "", 1), done
    return done.stderr


def test_cluster_wide_setting_applies_to_all_nodes_and_survives_restarts(
    up: Up, command_line: CommandLine
) -> None:
    port = up(nodes=2, replicas=1)
    command_line.succeed("up", "--maxmemory", "90mb")
    output = command_line.succeed("config", "set", "maxmemory", "0.5gb", "slave-priority", "50")
    assert output == "set maxmemory to 512mb on all hosts\nset replica-priority to 50 on all hosts\n"
    assert [_value(port), _value(port + 1)] == [str(512 * MIB)] * 2
    assert _value(port, "replica-priority") == "50"
    # A per-node value lasts until the next cluster-wide change, even after CONFIG REWRITE.
    _node(port).config_set("maxmemory", "70mb")
    _node(port).config_rewrite()
    found = json.loads(command_line.succeed("config", "get", "maxmemory", "--json"))
    assert found == {
        "maxmemory": {"value": str(512 * MIB), "is_common": True, "others": {str(port): str(70 * MIB)}}
    }
    command_line.succeed("config", "set", "maxmemory", "512mb")
    command_line.succeed("restart", str(port))
    assert _value(port) == str(512 * MIB)
    changed = command_line.run("up", "--maxmemory", "400mb")
    assert (changed.returncode, changed.stderr.splitlines()[0]) == (0, "maxmemory is now 400mb on all hosts")
    limits, capacity = changed.stderr.splitlines()[1:]
    assert (
        limits == f"memory    ports {port}-{port + 1}: 400 MiB per node, noeviction (writes fail when full)"
    )
    assert capacity.startswith(f"capacity  ports {port}-{port + 1}: 400 MiB, ")
    assert "is already running" in command_line.run("up", "--maxmemory", "400mb").stderr
    command_line.succeed("down")
    # A start script passes the same options every time, so they must not override a cluster-wide setting.
    started = command_line.run("up", "--detach", "--maxmemory", "95mb")
    assert "maxmemory remains 400mb" in started.stderr
    assert [_value(port), _value(port + 1)] == [str(400 * MIB)] * 2
    command_line.succeed("add-node", "--replica-of", str(port))
    assert _value(port + 2) == str(400 * MIB)
    command_line.succeed("config", "unset", "maxmemory")
    assert [_value(port + number) for number in range(3)] == [str(95 * MIB)] * 3


@pytest.mark.extended
def test_explain_shows_the_source_of_each_value(command_line: CommandLine) -> None:
    port = find_free_port_range(8)
    plain = port + 7
    command_line.succeed(
        *("up", "--detach", "--nodes", "2", "--replicas", "0", "--port", str(port), "--cache", "100mb"),
        *("--plain-port", f"{plain},maxmemory=20mb", "--hz", "20"),
    )
    _node(port).config_set("hz", "30")
    _node(port).config_rewrite()
    command_line.succeed("config", "set", "timeout", "600")
    _node(port + 1).config_set("timeout", "700")
    output = command_line.succeed("config", "get", "--explain", "hz", "maxmemory", "timeout")
    assert output.splitlines() == [
        f"hz         30  (node.conf: {port})",
        f"hz         20  (host: {port + 1}, {port + 2})",
        f"maxmemory  {40 * MIB}  (cache: {port}, {port + 1})",
        f"maxmemory  {20 * MIB}  (port: {port + 2})",
        f"timeout    600  (cluster-wide: {port}, {port + 2})",
        f"timeout    700  (runtime: {port + 1})",
    ]
    found = json.loads(command_line.succeed("config", "get", "--explain", "--json"))
    assert found["maxclients"].keys() == {str(port + number) for number in range(3)}
    assert found["appendonly"][str(port)] == {"value": "no", "source": "default"}
    changed = {
        name for name, nodes in found.items() for each in nodes.values() if each["source"] == "runtime"
    }
    # A node lowers `maxclients` if the open file limit is low.
    assert changed - {"maxclients"} == {"timeout"}
    assert "only to `config get`" in _expect_error(command_line, "config", "set", "hz", "5", "--explain")


@pytest.mark.extended
def test_setting_rejected_by_any_node_changes_no_node(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    _node(port).set("large", "x" * (20 * MIB))
    for args, reason in (
        (("maxmemroy", "1gb"), "did you mean maxmemory?"),
        (("maxmemory", "1gbb"), "argument must be a memory value"),
        (("maxmemory", "1mb"), "leaves almost no memory for data"),
        (("maxmemory", "100000gb"), "OOM killer"),
        (("maxmemory", "20mb"), "eviction is off, so a limit of 20mb"),
        (("hz", "20", "maxmemory-policy", "oldest"), "must be one of"),
        (("tcp-backlog", "100"), "immutable"),
        (("cluster-node-timeout", "1000"), "`up --cluster-node-timeout VALUE`"),
        (("consistency", "acknowledged"), "each host's bus also uses this setting"),
        (("requirepass", "secret"), "`pycluster acl`"),
        (("bind", "0.0.0.0"), "per-host setting"),
        (("aclfile", "users.acl"), "`up --aclfile FILE`"),
        (("port", "7000"), "keeps the ports"),
        (
            ("maxclients", "4000000000"),
            f"{port}, {port + 1}: the open file limit is too low for 4000000000 clients",
        ),
        (("hz",), "has no value"),
    ):
        refused = _expect_error(command_line, "config", "set", *args)
        assert reason in refused
        assert "secret" not in refused
    assert "not set cluster-wide" in _expect_error(command_line, "config", "unset", "hz")
    assert "too low for 4000000000 clients" in _expect_error(command_line, "up", "--maxclients", "4000000000")
    name = "client-output-buffer-limit"
    command_line.succeed("config", "set", name, "normal 100mb 50mb 60")
    command_line.succeed("config", "set", name, "pubsub", "64mb", "16mb", "60")
    command_line.succeed("restart", str(port))
    assert _value(port, name) == _value(port + 1, name)
    assert _value(port, name).startswith("normal 104857600 52428800 60 ")
    _node(port).config_set(name, "normal 0 0 0")
    assert f"{port}: {name} is normal 0 0 0" in command_line.succeed("doctor")
    assert (_value(port), _value(port, "hz")) == ("0", "10")


@pytest.mark.extended
def test_busy_or_dead_node_applies_the_setting_when_it_recovers(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2)
    command_line.succeed("config", "set", "busy-reply-threshold", "100")
    with ThreadPoolExecutor(1) as pool:
        script = pool.submit(_node(port, socket_timeout=None).eval, "while true do end", 0)
        wait_until(lambda: "BUSY" in _ping_status(port), "the BUSY reply")
        done = command_line.run("config", "set", "hz", "20")
        assert (done.returncode, done.stdout) == (0, "set hz to 20 on all hosts\n")
        assert f"{port} has not applied hz: not responding" in done.stderr
        assert _value(port + 1, "hz") == "20"
        _node(port).script_kill()
        with pytest.raises(redis.ResponseError, match="killed"):
            script.result()
    wait_until(lambda: _value(port, "hz") == "20", "the setting update on the busy node")
    os.kill(command_line.pids()[str(port)], signal.SIGKILL)
    command_line.succeed("config", "set", "hz", "30")
    wait_until(lambda: "PONG" in _ping_status(port), "the node restart")
    wait_until(lambda: _value(port, "hz") == "30", "the setting update on the restarted node")


def _ping_status(port: int) -> str:
    try:
        return "PONG" if _node(port).ping() else ""
    except redis.RedisError as exc:
        return f"BUSY {exc}" if isinstance(exc, redis.ResponseError) else ""


def test_config_set_requires_a_running_supervisor(up: Up, command_line: CommandLine) -> None:
    port = up("--save", "", nodes=1)
    command_line.succeed("config", "set", "hz", "20")
    command_line.kill_supervisor()
    assert "run `pycluster up` on its host" in _expect_error(
        command_line, "config", "set", "hz", "30", status=1
    )
    command_line.succeed("up", "--detach")
    assert _value(port, "hz") == "20"
    command_line.succeed("config", "set", "hz", "30")
    assert _value(port, "hz") == "30"


@pytest.mark.extended("test_lost_state_is_rebuilt_from_the_nodes_files")
def test_rebuilt_state_keeps_cluster_wide_settings(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=1)
    command_line.succeed("config", "set", "hz", "20")
    older = (command_line.path / "bus.state").read_bytes()
    command_line.succeed("config", "set", "hz", "30")
    command_line.succeed("down")
    (command_line.path / "bus.state").write_bytes(older)
    assert "is out of date" in command_line.run("up", "--detach").stderr
    command_line.succeed("up", "--detach", "--rebuild-state")
    assert _value(port, "hz") == "30"
    assert "(set cluster-wide)" in command_line.succeed("config", "get", "hz")
    command_line.succeed("config", "set", "hz", "40")
    wait_until(lambda: _value(port, "hz") == "40", "the setting update after the rebuild")


@pytest.mark.extended
def test_acl_changes_apply_to_all_nodes(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2)
    command_line.succeed("up", "--user", "eve on >word ~* +@read")
    output = command_line.succeed("acl", "set", "ada", "on", ">hunter2", "~a*", "+@all", "-@dangerous")
    assert output == "updated user ada on all nodes\n"
    command_line.succeed("acl", "set", "eve", "+set")
    for each in (port, port + 1):
        assert _node(each).acl_users() == ["ada", "default", "eve"]
        assert _node(each, username="ada", password="hunter2").ping()
        assert "+set" in _node(each).acl_getuser("eve")["commands"]
    # Changing one user leaves another user's per-node rules in place.
    _node(port).execute_command("ACL", "SETUSER", "ada", "off")
    command_line.succeed("acl", "set", "bob", "off")
    listed = command_line.succeed("acl", "list")
    assert f"(different rules on {port})" in listed
    assert "hunter2" not in listed
    assert "hunter2" not in (command_line.path / "cluster.json").read_text()
    command_line.succeed("acl", "delete", "eve", "ada")
    command_line.succeed("restart", "--rolling")
    assert [_node(each).acl_users() for each in (port, port + 1)] == [["bob", "default"]] * 2
    assert "unknown user eve" in _expect_error(command_line, "acl", "delete", "eve")
    assert "cannot be removed" in _expect_error(command_line, "acl", "delete", "default")
    refused = _expect_error(command_line, "acl", "set", "ada", "on", ">hunter2", "nonsense")
    assert "Syntax error" in refused
    assert "hunter2" not in refused


@pytest.mark.extended
def test_default_user_password_applies_to_all_nodes(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=2, replicas=1)
    _node(port + 1).config_set("requirepass", "own")
    assert f"none  ((hidden) on {port + 1})" in command_line.succeed("config", "get", "requirepass")
    command_line.succeed("acl", "set", "default", ">secret")
    for each in (port, port + 1):
        with pytest.raises(redis.exceptions.AuthenticationError):
            _node(each, retry=NO_RETRY).ping()
        assert _node(each, password="secret").ping()
    assert {node["state"] for node in command_line.complete_status()["nodes"]} == {"serving"}
    command_line.succeed("up", "--requirepass", "other")
    command_line.succeed("restart", str(port))
    for each in (port, port + 1):
        assert _node(each, password="other").acl_users() == ["default"]


@pytest.mark.extended(
    "test_file_from_an_earlier_rotation_is_refused_until_it_is_corrected and "
    "test_unchanged_options_restore_neither_a_password_nor_a_deleted_user"
)
def test_start_applies_a_changed_password_but_no_revoked_one(
    command_line: CommandLine, tmp_path: Path
) -> None:
    port, file = find_free_port_range(1), tmp_path / "password"
    start = ("up", "--detach", "--requirepass-file", str(file))

    def restart_with(password: str) -> tuple[int, bool]:
        command_line.succeed("down")
        file.write_text(password)
        started = command_line.run(*start)
        return started.returncode, "password  NOT changed" in started.stdout

    def assert_only_password(password: str) -> None:
        user = _node(port, password=password, retry=NO_RETRY).acl_getuser("default")
        assert len(user["passwords"]) == 1

    file.write_text("original")
    command_line.succeed(*start, "--nodes", "1", "--replicas", "0", "--port", str(port))
    command_line.succeed("up", "--requirepass", "second")
    # A start script that still passes the original password keeps working.
    assert restart_with("original") == (0, True)
    assert_only_password("second")
    assert not command_line.status()["password_problem"]
    command_line.succeed("acl", "set", "default", "resetpass", ">third")
    assert restart_with("second") == (1, True)
    assert_only_password("third")
    assert "is not in effect" in command_line.succeed("status")
    file.write_text("third")
    follow_advice(command_line, "is not in effect", FILE=str(file))
    assert restart_with("fourth") == (0, False)
    assert_only_password("fourth")


@pytest.mark.extended
@pytest.mark.skipif(can_raise_hard_limits(), reason="the node would raise its open file limit")
def test_setting_that_a_node_rejects_on_retry_is_reported(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    command_line.succeed(
        *("up", "--detach", "--nodes", "2", "--replicas", "1", "--port", str(port)),
        *("--cluster-node-timeout", "600000"),
    )
    # This change also runs a round of retries, which must not disable the later ones.
    command_line.succeed("up", "--maxclients", "100")
    primary, replica = sorted(
        command_line.complete_status()["nodes"], key=lambda node: node["role"] != "primary"
    )
    problem = f"{replica['name']} rejected the new value of maxclients"

    def raise_beyond_the_file_limit() -> None:
        with suspended(replica["pid"], must_survive=True):
            command_line.succeed("config", "set", "maxclients", "500")
            resource.prlimit(replica["pid"], resource.RLIMIT_NOFILE, (200, 200))

    def is_reported() -> bool:
        done = command_line.run("status")
        return done.returncode == 1 and problem.replace(" ", ": ", 1) in done.stdout

    raise_beyond_the_file_limit()
    wait_until(is_reported, "the retry")
    command_line.kill_supervisor()
    command_line.succeed("up", "--detach")
    wait_until(is_reported, "the next supervisor's retry")
    done = command_line.run("doctor")
    assert (done.returncode, "rejected the new value of maxclients" in done.stdout) == (1, True)
    done = command_line.run("restart", primary["name"])
    assert (done.returncode, problem in done.stderr) == (1, True)
    command_line.succeed("config", "set", "maxclients", "60")
    assert _value(replica["port"], "maxclients") == "60"
    assert not any(node["settings_problem"] for node in command_line.status()["nodes"])
    raise_beyond_the_file_limit()
    assert f"restart {replica['name']}" in follow_advice(command_line, "rejected the new value of maxclients")
    assert _value(replica["port"], "maxclients") == "500"


@pytest.mark.extended(
    "test_next_supervisor_applies_a_change_that_was_only_stored and "
    "test_busy_or_dead_node_applies_the_setting_when_it_recovers"
)
def test_suspended_node_catches_up_under_the_next_supervisor(command_line: CommandLine) -> None:
    port = find_free_port_range(1)
    command_line.succeed(
        *("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port)),
        *("--cluster-node-timeout", "600000"),
    )
    command_line.succeed("config", "set", "timeout", "500", "hz", "20")
    _node(port).config_set("slowlog-max-len", 7)
    _node(port).config_set("hz", 30)
    pid = command_line.pids()[str(port)]
    with suspended(pid, must_survive=True):
        command_line.succeed("config", "unset", "timeout")
        assert "once it responds" in command_line.run("up", "--maxmemory", "90mb").stderr
        status = command_line.status()
        [node], [host] = status["nodes"], status["host_settings"]
        assert node["settings_version"] < host["version"] == status["settings_version"]
        assert node["settings_problem"].startswith("has not applied timeout, maxmemory: not responding")
        command_line.kill_supervisor()
    command_line.succeed("up", "--detach")

    def has_caught_up() -> bool:
        return bool(command_line.status()["nodes"][0]["settings_version"] == status["settings_version"])

    wait_until(has_caught_up, "the node's new version")
    values = [_value(port, name) for name in ("timeout", "maxmemory", "slowlog-max-len", "hz")]
    assert values == ["0", str(90 * MIB), "7", "30"]


def test_next_supervisor_applies_a_change_that_was_only_stored(up: Up, command_line: CommandLine) -> None:
    port = up("--save", "", nodes=1)
    command_line.kill_supervisor()
    command_line.directory.write_config(command_line.config.with_settings({"hz": "20"}))
    command_line.succeed("up", "--detach")
    wait_until(lambda: _value(port, "hz") == "20", "the stored value")


@pytest.mark.extended
def test_cli_and_doctor_follow_changes_at_a_proxy_port(command_line: CommandLine) -> None:
    port = find_free_port_range(2)
    proxy = ("cli", "--port", str(port + 1))
    command_line.succeed(
        *("up", "--detach", "--nodes", "1", "--replicas", "0", "--port", str(port), "--cache", "100mb"),
        *("--proxy-port", str(port + 1), "--requirepass", "secret"),
    )
    command_line.succeed(*proxy, "CONFIG", "SET", "maxmemory", "200mb")
    done = command_line.run("doctor")
    assert (done.returncode, "config unset maxmemory" in done.stdout) == (1, True)
    command_line.succeed("config", "unset", "maxmemory")
    assert _node(port, password="secret").config_get("maxmemory") == {"maxmemory": str(100 * MIB)}
    # Only the hash of this password is stored.
    command_line.succeed(*proxy, "CONFIG", "SET", "requirepass", "other")
    assert "REDISCLI_AUTH: only a hash" in _expect_error(command_line, *proxy, "PING")


@pytest.mark.extended
def test_acl_delete_removes_a_user_that_exists_on_only_one_node(up: Up, command_line: CommandLine) -> None:
    port = up(nodes=3)
    _node(port + 1).execute_command("ACL", "SETUSER", "mallory", "on", "nopass", "+@all")
    _node(port + 1).config_rewrite()
    assert "user mallory on nopass" in command_line.succeed("acl", "list", "mallory")
    assert f"(only on {port + 1})" in command_line.succeed("acl", "list")
    assert [*json.loads(command_line.succeed("acl", "list", "default", "--json"))] == ["default"]
    assert "acl delete mallory" in command_line.run("doctor").stdout
    assert command_line.succeed("acl", "delete", "mallory", "mallory") == "deleted mallory from all nodes\n"
    assert _node(port + 1).acl_users() == ["default"]
    command_line.succeed("restart", str(port + 1))
    assert _node(port + 1).acl_users() == ["default"]
    assert command_line.run("acl", "list", "mallory").returncode == 1
    assert command_line.run("doctor").returncode == 0
