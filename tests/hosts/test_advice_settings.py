"""The advice of `status` and `doctor` for settings, users and memory resolves the reported problem."""

from typing import Any

import pytest
import redis
from hosts.checklist import APPLICATION_RULES, PASSWORD
from hosts.machines import PORT, Host
from hosts.runbook import CACHE_PORT, REDIS_PORT, RUNBOOK_TIMEOUT_S, Runbook, value_of
from support.advice import advised_commands, follow_advice, wait_until_resolved
from support.processes import suspended
from support.programs import require_program
from support.waiting import wait_until

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)


def _execute(host: Host, port: int, command: str) -> None:
    with host.client(port, is_admin=True) as client:
        client.execute_command(*command.split())


@pytest.mark.extended
def test_overridden_settings_are_restored(runbook: Runbook, single_host: Host) -> None:
    cli = single_host.cli
    for name, value, other in (
        ("maxclients", "500", "400"),
        ("notify-keyspace-events", "", "KEA"),
        ("slowlog-log-slower-than", "-1", "5"),
    ):
        cli.succeed("config", "set", "--", name, value)
        _execute(single_host, PORT, f"CONFIG SET {name} {other}")
        follow_advice(cli, "but the cluster-wide value is")
    for port in (CACHE_PORT, REDIS_PORT):
        _execute(single_host, port, "CONFIG SET maxmemory 200mb")
        follow_advice(cli, "overrides --cache", confirms=True)
    runbook.finish(single_host)


@pytest.mark.extended
def test_lagging_host_and_node_are_reported_on_another_host(runbook: Runbook) -> None:
    first, second = runbook.create(2, "--nodes 1 --replicas 0 --cache 32mb --cluster-node-timeout 600000")
    [plan] = second.cli.config.sharded_nodes
    # A directory in place of the file keeps the supervisor from removing the node's saved overrides.
    (overrides := second.cli.directory.node_directory(plan) / "node.conf").mkdir()
    assert first.cli.run("config", "set", "hz", "20").returncode == 1
    for command in ("status", "doctor"):
        done = first.cli.run(command)
        assert (done.returncode, "lags behind version" in done.stdout) == (1, True), done
        assert str(overrides) in done.stdout
    overrides.rmdir()
    wait_until_resolved(first.cli, "lags behind version", source="status")
    with suspended(second.cli.pids()[plan.name], must_survive=True):
        first.cli.succeed("config", "set", "hz", "30")
        assert f":{plan.port}: has not applied hz: not responding" in first.cli.run("status").stdout
    wait_until_resolved(first.cli, "has not applied", source="status")
    status = first.cli.status()
    versions = [each["settings_version"] for each in (*status["nodes"], *status["elsewhere"])]
    assert {*versions, *(each["version"] for each in status["host_settings"])} == {status["settings_version"]}


@pytest.mark.extended
def test_full_redis_port_accepts_writes_again(runbook: Runbook, single_host: Host) -> None:
    require_program("redis-cli")
    cli = single_host.cli

    def overfill(client: Any) -> None:
        for number in range(10_000):
            client.set(f"more:{number}", value_of("more"))

    with single_host.client(REDIS_PORT) as client, pytest.raises(redis.OutOfMemoryError):
        overfill(client)
    assert f"--redis-port {REDIS_PORT},maxmemory=" in follow_advice(cli, "refuses writes with OOM")
    [port] = [
        each["port"]
        for each in cli.complete_status()["nodes"]
        if each["plain_port"] and each["role"] == "primary"
    ]
    _execute(single_host, port, "CONFIG SET maxmemory 8mb")
    follow_advice(cli, "refuses writes with OOM", stdin=PASSWORD)
    runbook.finish(single_host)


@pytest.mark.extended
def test_users_that_differ_between_nodes_are_aligned(runbook: Runbook, single_host: Host) -> None:
    cli, problem = single_host.cli, "differ from those on most nodes"
    _execute(single_host, PORT, "ACL SETUSER stray on >secret")
    _execute(single_host, PORT, "CONFIG REWRITE")
    assert "acl delete stray" in follow_advice(cli, problem)
    for plan in cli.config.nodes[1:]:
        _execute(single_host, plan.port, "ACL SETUSER app on >secret +get")
    assert "acl set app" in follow_advice(cli, problem, RULE="on '>secret' +get")
    for plan in cli.config.nodes[1:]:
        _execute(single_host, plan.port, "ACL SETUSER app +set")
    assert "acl set app" in follow_advice(cli, problem, RULE="+set")
    for plan in cli.config.nodes:
        _execute(single_host, plan.port, "ACL DELUSER app")
    follow_advice(cli, "configured users are missing")
    runbook.finish(single_host)


@pytest.mark.extended
@pytest.mark.without("password", "user", reason="an ACL file defines the users")
def test_users_are_reloaded_from_the_acl_file(runbook: Runbook) -> None:
    host = runbook.hosts[0]
    (host.folder / "users.acl").write_text(f"user default on >{PASSWORD} ~* &* +@all\n")
    host.up("--nodes", "3", "--replicas", "0", "--aclfile", f"{host.folder}/users.acl")
    runbook.setup.password = PASSWORD
    for port in (PORT, PORT + 1):
        _execute(host, port, "ACL SETUSER app on >secret")
    [command] = advised_commands(host.cli, "in the ACL file")
    for plan in host.cli.config.nodes:
        _execute(host, plan.port, command)
    host.cli.succeed("doctor")


@pytest.mark.extended
@pytest.mark.without("tls", "password", "user", reason="the advice is for an unprotected cluster")
def test_open_access_is_closed(runbook: Runbook) -> None:
    host = runbook.hosts[0]
    ports = ("--redis-port", str(REDIS_PORT), "--cache-port", str(CACHE_PORT))
    host.up("--nodes", "1", "--replicas", "0", *ports, "--console-port", f"{host.machine.address}:8080")
    follow_advice(host.cli, "the console at", source="status")
    follow_advice(host.cli, "--requirepass-file", source="status", FILE="password")
    runbook.setup.password = PASSWORD
    runbook.check_credentials(host)
    host.cli.succeed("acl", "set", "default", "nopass")
    follow_advice(host.cli, "resetpass", PASSWORD=PASSWORD)
    runbook.check_credentials(host)
    host.cli.succeed("acl", "set", "app", "on", "nopass")
    follow_advice(host.cli, "resetpass", USER="app", PASSWORD="secret")
    runbook.finish(host)


@pytest.mark.extended
def test_refused_job_queue_gets_a_redis_port(runbook: Runbook) -> None:
    host, command = runbook.hosts[0], "SADD _kombu.binding.celery queue"
    host.up("--nodes", "1", "--replicas", "0", "--cache-port", str(CACHE_PORT))
    with pytest.raises(redis.ResponseError):
        _execute(host, CACHE_PORT, command)
    [add_port] = advised_commands(host.cli, "refuses commands", PORT=str(REDIS_PORT))
    runbook.run(host, add_port)
    _execute(host, REDIS_PORT, command)
    runbook.finish(host)


@pytest.mark.extended
def test_hosts_agree_on_the_number_of_databases_again(runbook: Runbook) -> None:
    first, second = hosts = runbook.create(2, "--nodes 1 --replicas 0 --cache 32mb")
    second.cli.succeed("down")
    second.cli.succeed("up", "--detach", "--cluster-databases", "32")
    wait_until(lambda: first.cli.config.settings["cluster-databases"] == "32", "the other host's databases")
    wait_until_resolved(first.cli, "cluster-databases is")
    runbook.check(*hosts)


@pytest.mark.extended("the switch to an ACL file on a single host")
def test_hosts_switch_to_an_acl_file_after_a_password_change(runbook: Runbook) -> None:
    first, second, third = hosts = runbook.hosts[:3]
    runbook.keys, runbook.revoked_passwords = {CACHE_PORT: []}, ["first", "second"]
    first.up("--nodes", "1", "--replicas", "0", "--cache-port", str(CACHE_PORT), "--requirepass", "first")
    second.join(first, "--requirepass", "first")
    second.cli.succeed("down")
    second.up("--requirepass", "first")
    assert "user default" not in second.cli.config.common
    first.cli.succeed("up", "--requirepass", "second")
    users = first.folder / "users.acl"
    users.write_text(f"user default on >{PASSWORD} ~* &* +@all\nuser {APPLICATION_RULES}\n")
    for host in (first, second):
        host.cli.succeed("up", "--aclfile", str(users))
    with pytest.raises(AssertionError, match="--aclfile"):
        third.join(first)
    third.join(first, "--aclfile", str(users))
    runbook.check(*hosts)
