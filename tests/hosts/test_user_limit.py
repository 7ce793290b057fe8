"""A cluster that has reached the limits on users remains manageable, and can be restored."""

import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest
import redis
from hosts.machines import PORT, Host, wait_for_replicas, wait_for_voters
from support.users import application_rules, set_users
from support.waiting import wait_until

from pycluster.cluster.map.setting_limits import SETTINGS_BYTES_MAX, USERS_MAX

REDIS_PORT = 6379
STEP_TIMEOUT_S = 120


def _name(number: int) -> str:
    return f"V_KUBERNETES-SHOP_READ-WRITE_{number:034}"


@contextmanager
def _step(name: str) -> Iterator[None]:
    started_s = time.monotonic()
    yield
    elapsed_s = time.monotonic() - started_s
    print(f"{name}: {elapsed_s:.1f} s")
    assert elapsed_s < STEP_TIMEOUT_S, name


def _users(host: Host) -> list[str]:
    with host.node() as node:
        return sorted(node.execute_command("ACL", "LIST"))


def _count(host: Host, index: int) -> int:
    with host.node(index) as node:
        return len(node.acl_users())


def _assert_refused(host: Host, limit: str, *args: str) -> None:
    version = host.cluster_map.settings.version
    refused = host.cli.run(*args)
    assert (refused.returncode != 0, limit in refused.stderr) == (True, True), refused.stderr
    assert host.cluster_map.settings.version == version


@pytest.mark.extended("test_user_limit_counts_local_users_but_not_deleted_ones")
@pytest.mark.timeout(900)
def test_cluster_at_the_user_and_size_limits_fails_over_restarts_and_is_restored(
    hosts: tuple[Host, ...], tmp_path: Path
) -> None:
    first, second, third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--redis-port", str(REDIS_PORT))
    for host in (second, third):
        host.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    first.set_once_writable("key", "value")
    keys = "shop:*".ljust(SETTINGS_BYTES_MAX // USERS_MAX - 178, "*")
    with _step("create"):
        # The application's user is the last one.
        set_users(
            first.cli, {_name(each): application_rules(str(each), keys) for each in range(1, USERS_MAX)}
        )
        wait_until(
            lambda: all(_count(host, index) > USERS_MAX for host in hosts for index in (0, 1)), "the users"
        )
    _assert_refused(first, "the user limit", "acl", "set", "ada", "on")
    # After a timeout, redis-py would repeat the deletion, which then finds no user.
    port = second.connect(REDIS_PORT, is_admin=True, socket_timeout=STEP_TIMEOUT_S)
    with _step("change at a Redis port"), port:
        with pytest.raises(redis.ResponseError, match="the user limit"):
            port.execute_command("ACL", "SETUSER", "ada")
        assert port.execute_command("ACL", "DELUSER", _name(1)) == 1
        port.execute_command("ACL", "SETUSER", "ada", "on", ">secret", "+ping")
    _assert_refused(first, "the settings size limit", "acl", "set", "ada", "~" + "x" * 100_000)
    with _step("revoke"):
        third.cli.succeed("acl", "set", _name(2), "off", "-get")
    with _step("status"):
        first.cli.status()

    with _step("failover"):
        first.power_cut()
        wait_until(lambda: "" in (second.set("key", "new"), third.set("key", "new")), "the failover")
    with _step("restart"):
        first.cli.succeed("up", "--detach")
        wait_for_replicas(second, 2)
    users = _users(second)
    assert _users(first) == users
    with _step("backup"):
        second.cli.succeed("backup", str(tmp_path / "backup"))

    for host in hosts:
        host.machine.kill_all()
    target = Host(third.machine, tmp_path / "target", third.setup)
    target.up("--nodes", "1", "--replicas", "0")
    target.cli.succeed("acl", "set", "extra", "on")
    _assert_refused(target, "the user limit", "restore", str(tmp_path / "backup"), "--settings", "--yes")
    assert target.get("key") is None
    target.cli.succeed("acl", "delete", "extra")
    with _step("restore"):
        target.cli.succeed("restore", str(tmp_path / "backup"), "--settings", "--yes")
        wait_until(lambda: _users(target) == users, "the restored users")
    assert target.get("key") == "new"
    assert target.client(PORT, username="ada", password="secret").ping()
