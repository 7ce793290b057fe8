"""The procedures of `docs/guides/access.md` and `docs/guides/users.md`."""

import base64
import http.client
import os
import re
import shlex
import socket
import subprocess
from collections.abc import Sequence
from contextlib import ExitStack, closing
from http import HTTPStatus
from pathlib import Path

import attrs
import pytest
import redis
from hosts.checklist import APPLICATION_RULES, PASSWORD
from hosts.machines import PORT, Host, wait_for_placement
from hosts.pods import Container, make_pods, start, stop
from hosts.runbook import AUTO_PLACEMENT, CACHE_PORT, PORTS_AND_CACHE, REDIS_PORT, RUNBOOK_TIMEOUT_S, Runbook
from support.advice import wait_for_report
from support.chart import render
from support.command_line import CommandLine
from support.processes import running
from support.shell_blocks import guide_commands
from support.waiting import WAIT_TIMEOUT_S

pytestmark = pytest.mark.timeout(RUNBOOK_TIMEOUT_S)

PLAIN_PORT, PROXY_PORT, MEMCACHED_PORT, METRICS_PORT, CONSOLE_PORT = 6381, 6382, 11211, 9121, 9122
USUAL_PORTS = (REDIS_PORT, CACHE_PORT, PORT)
CHART_CACHE_PORT = 16380


def accepted(hosts: Sequence[Host], user: str, password: str, ports: Sequence[int] = USUAL_PORTS) -> bool:
    """Return whether a login works, and assert that all these ports of all hosts agree."""
    results = {
        (host.machine.address, port): _logs_in(host, port, user, password) for host in hosts for port in ports
    }
    assert len({*results.values()}) == 1, results
    return all(results.values())


def _is_authorized(status: int) -> bool:
    assert status in (HTTPStatus.OK, HTTPStatus.UNAUTHORIZED)
    return status == HTTPStatus.OK


def _logs_in(host: Host, port: int, user: str, password: str) -> bool:
    if port == METRICS_PORT:
        return _is_authorized(host.fetch(port, "/metrics", f"{user}:{password}")[0])
    if port == CONSOLE_PORT:
        headers = {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}
        with host.machine.in_namespace(), closing(http.client.HTTPConnection("127.0.0.1", port)) as web:
            web.request("GET", "/data", headers=headers)
            return _is_authorized(web.getresponse().status)
    if port == MEMCACHED_PORT:
        login = f"{user} {password}"
        with host.open_socket(port) as link:
            link.sendall(f"set login 0 0 {len(login)}\r\n{login}\r\n".encode())
            return link.recv(1_024) == b"STORED\r\n"
    with host.client(port, username=user, password=password) as client:
        try:
            client.connection_pool.get_connection()
        except redis.AuthenticationError:
            return False
        return True


def expect_password(runbook: Runbook, password: str) -> None:
    runbook.revoked_passwords.append(PASSWORD)
    runbook.setup.password = password


@pytest.mark.extended
def test_local_cluster_is_secured_and_opened_to_the_network(runbook: Runbook) -> None:
    host = runbook.hosts[0]
    runbook.run(host, f"pycluster up --detach --nodes 2 {PORTS_AND_CACHE}")
    for line in (*guide_commands("access.md"), *guide_commands("access.md#allow-remote-connections")):
        runbook.run(host, line.replace("ADDRESS", host.machine.address))
    expect_password(runbook, (host.folder / "password.txt").read_text().strip())
    host.cli.succeed("acl", "set", *APPLICATION_RULES.split())
    runbook.fill(host)
    runbook.finish(host)


@pytest.mark.extended
def test_password_is_rotated_at_every_kind_of_port(runbook: Runbook) -> None:
    options = f"--plain-port {PLAIN_PORT} --proxy-port {PROXY_PORT} --memcached-port {MEMCACHED_PORT}=cluster"
    first, second, _third = hosts = runbook.create(options=f"{AUTO_PLACEMENT} {options}")
    for host in hosts:
        runbook.run(host, f"pycluster up --metrics-port {METRICS_PORT} --console-port {CONSOLE_PORT}")
    ports = (*USUAL_PORTS, PLAIN_PORT, PROXY_PORT, MEMCACHED_PORT, METRICS_PORT, CONSOLE_PORT)
    generate, add, rename, revoke = guide_commands("access.md#change-the-password")
    runbook.run(second, generate)
    runbook.run(second, add)
    old, new = PASSWORD, (second.folder / "password.new").read_text().strip()
    assert [accepted(hosts, "default", each, ports) for each in (old, new)] == [True, True]
    runbook.run(second, rename)
    runbook.run(second, revoke)
    assert [accepted(hosts, "default", each, ports) for each in (old, new)] == [False, True]
    expect_password(runbook, new)
    assert "PONG" in runbook.run(second, f"pycluster cli --port {CACHE_PORT} PING")
    runbook.run(first, "pycluster backup after-rotation")
    # This host's file still has the revoked password.
    runbook.run(first, "pycluster down")
    assert "is outdated" in runbook.run(first, "pycluster up --detach --requirepass-file password")
    runbook.finish(*hosts)


@pytest.mark.extended
def test_restart_of_the_systemd_unit_applies_a_changed_file(runbook: Runbook) -> None:
    first, second, _third = hosts = runbook.create()
    unit = runbook.run(first, "pycluster systemd up --requirepass-file password")
    [command] = re.findall(r"(?m)^ExecStart=(.*)", unit)
    expect_password(runbook, "the-second-password")
    (first.folder / "password").write_text("the-second-password")
    with ExitStack() as services, socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as notifications:
        notifications.bind(str(first.folder / "notify"))
        notifications.settimeout(WAIT_TIMEOUT_S)
        environment = {**os.environ, "NOTIFY_SOCKET": notifications.getsockname()}
        # The second host has never been started with its file, which is outdated by now.
        for host, problem in ((first, "no problems found"), (second, "could undo a newer change")):
            runbook.run(host, "pycluster down")
            args = [*host.machine.command_prefix, *shlex.split(command)]
            services.enter_context(running(args, cwd=host.folder, env=environment, stdout=subprocess.DEVNULL))
            assert b"READY=1" in notifications.recv(1_024)
            _wait_for_doctor(host, problem)
            wait_for_placement(*hosts)
            for each in hosts:
                runbook.check_credentials(each)
        runbook.run(second, f"pycluster up --requirepass-file {first.folder}/password")
        runbook.finish(*hosts)


def _wait_for_doctor(host: Host, text: str) -> None:
    wait_for_report(host.cli, "doctor", lambda output: text in output)


@pytest.mark.extended
def test_users_are_created_rotated_and_deleted(runbook: Runbook) -> None:
    first, second, third = hosts = runbook.create()
    _name, create, delete = guide_commands("users.md")
    add, revoke = guide_commands("users.md#change-a-users-password")
    for host, line, expected in (
        (first, create, [True, False]),
        (second, add, [True, True]),
        (third, revoke, [False, True]),
        (first, delete, [False, False]),
    ):
        runbook.run(host, line)
        assert [accepted(hosts, "bob", each) for each in ("secret", "new-secret")] == expected
    define, *_with_file = guide_commands("users.md#define-users-with-options-or-an-acl-file")
    runbook.run(second, f"{define} --user '{APPLICATION_RULES}'")
    assert not accepted(hosts, "default", PASSWORD)
    runbook.run(third, f"pycluster acl set default on '>{PASSWORD}' allkeys allchannels +@all")
    runbook.finish(*hosts)
    assert accepted(hosts, "ada", "secret")
    assert not accepted(hosts, "bob", "new-secret")


@pytest.mark.extended("test_users_are_loaded_at_startup_and_by_acl_load")
@pytest.mark.timeout(900)
def test_password_is_rotated_in_an_acl_file(runbook: Runbook) -> None:
    hosts = runbook.create()
    _define, write, load = guide_commands("users.md#define-users-with-options-or-an-acl-file")
    for passwords in (">secret", ">secret >new", ">new"):
        for host in hosts:
            runbook.run(host, write.replace(">secret", passwords))
            runbook.run(host, f"echo 'user {APPLICATION_RULES}' >> users.acl")
            runbook.run(host, load)
            wait_for_placement(*hosts)
        for each in ("secret", "new"):
            assert accepted(hosts, "ada", each) is (each in passwords)
    runbook.finish(*hosts)
    assert [accepted(hosts, "ada", each) for each in ("secret", "new")] == [False, True]


@pytest.mark.extended
@pytest.mark.without("tls", "user", reason="the chart's values in the guide define the cluster")
def test_chart_rotates_passwords_and_removes_a_user(
    runbook: Runbook, tmp_path_factory: pytest.TempPathFactory
) -> None:
    volumes, machines = tmp_path_factory.mktemp("pods"), [host.machine for host in runbook.hosts]
    values = [
        "auth.aclUsers.default.password=OLD,cluster.enabled=true,cluster.shards=1,cachePort.enabled=true"
    ]
    ada = "auth.aclUsers.ada.permissions=+@all,auth.aclUsers.ada.password="

    def release(*more: str) -> Sequence[Container]:
        return make_pods(render("--set", ",".join((*values, *more))), volumes, machines)

    def working_logins() -> set[str]:
        logins = (("default", "OLD"), ("default", "NEW"), ("ada", "one"), ("ada", "two"))
        ports = (REDIS_PORT, CHART_CACHE_PORT, PORT)
        return {password for user, password in logins if accepted(hosts, user, password, ports)}

    pods = release(f"{ada}one")
    hosts = [Host(pod.machine, Path(pod.environment["DIRECTORY"]), runbook.setup) for pod in pods]
    processes = start(pods)
    wait_for_placement(*hosts)
    with hosts[0].client(REDIS_PORT, password="OLD") as client:
        client.set("key", "value")
    variable, *upgrades = guide_commands("access.md#in-the-helm-chart")
    steps = (((f"{ada}two",), {"OLD", "NEW", "two"}), ((), {"OLD", "NEW"}), ((), {"NEW"}))
    for upgrade, (users, expected) in zip(upgrades, steps, strict=True):
        values.append(upgrade.partition("--set ")[2].replace("$user", variable.partition("=")[2]))
        pods = release(*users)
        for number in (2, 1, 0):
            stop(processes[number])
            [processes[number]] = start([pods[number]])
            wait_for_placement(*hosts)
        assert working_logins() == expected
    runbook.power_cut()
    for process in processes:
        process.wait()
    pods = [
        attrs.evolve(pod, boot_prefix=host.cli.command_prefix)
        for pod, host in zip(pods, runbook.hosts, strict=False)
    ]
    hosts = [
        host.with_cli(CommandLine(host.cli.path, pod.boot_prefix))
        for host, pod in zip(hosts, pods, strict=True)
    ]
    processes = start(pods)
    assert working_logins() == {"NEW"}
    assert not any(host.cli.status()["password_problem"] for host in hosts)
    with hosts[2].client(REDIS_PORT, password="NEW") as client:
        assert client.get("key") == b"value"
    stop(*processes)
