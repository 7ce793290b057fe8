"""A host that was down or partitioned catches up on changes to users and passwords."""

import json
import signal
import socket

import pytest
from hosts.machines import PORT, Host, wait_for_replicas
from support.advice import wait_for_report, wait_until_resolved
from support.users import set_users
from support.waiting import WAIT_TIMEOUT_S, wait_until

from pycluster.chaos.namespaces import Lan
from pycluster.cluster.map.deleted_users import TOMBSTONES_MAX
from pycluster.cluster.map.fact_names import HORIZON_ENTRY, LOCAL_USER_PREFIX, REGISTERED_HOST_PREFIX

USERS = ("--user", "bob on >b ~* +@all", "--user", "cy on >c ~* +@all")


class Session:
    """A single connection to a host's node that never reconnects. It is local, to reach an isolated host."""

    def __init__(self, host: Host, login: str, port: int = PORT) -> None:
        address = (host.machine.address, port)
        self._socket = host.machine.run(lambda: socket.create_connection(address, WAIT_TIMEOUT_S))
        self.is_authenticated = self.execute(f"AUTH {login}") == "+OK"

    def __del__(self) -> None:
        self._socket.close()

    def send(self, command: str) -> None:
        self._socket.sendall(f"{command}\r\n".encode())

    def execute(self, command: str) -> str:
        """Send a command and return the last line of the reply, or "" if the connection is closed."""
        try:
            self.send(command)
            return self._socket.recv(4_096).decode().strip().rpartition("\n")[2]
        except ConnectionError:
            return ""

    def read(self, key: str) -> str:
        """Return the node's value for a key, even on a replica, or the error reply."""
        self.execute("READONLY")
        return self.execute(f"GET {key}")


@pytest.mark.extended
@pytest.mark.without("user", reason="the test replaces the list of users")
def test_revoked_credentials_cannot_read_newer_data_on_a_returning_host(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--requirepass", "one", *USERS)
    second.join(first)
    wait_for_replicas(first, 1)
    # On connected hosts, existing sessions survive a password change.
    earlier = [Session(host, "one") for host in (first, second)]
    first.cli.succeed("up", "--requirepass", "two")
    assert [each.execute("PING") for each in earlier] == ["+PONG"] * 2

    second.cli.succeed("down")
    wait_until(
        lambda: first.cli.run("acl", "delete", "bob").returncode == 0, "the host to be detected as down"
    )
    first.cli.succeed("acl", "set", "default", "resetpass", ">three")
    assert Session(first, "three").execute("SET key later") == "+OK"
    with lan.isolate(second.machine):
        started = second.cli.run("up", "--detach", *USERS[:2])
        assert (started.returncode, "cy stays until" in started.stderr) == (0, True), started.stderr
        revoked, unchanged = [Session(second, "two"), Session(second, "bob b")], Session(second, "cy c")
        assert all(each.is_authenticated for each in revoked), (
            "the partitioned host cannot know of the revocation yet"
        )
        # The nodes need no supervisor to catch up.
        second.cli.kill_supervisor()
    wait_until(lambda: _has_caught_up(unchanged, revoked), "the host to catch up")
    wait_until(lambda: Session(second, "three").is_authenticated, "the new password to be accepted")
    assert [each.execute("PING") for each in revoked] == ["", ""]
    assert not any(Session(second, login).is_authenticated for login in ("two", "bob b"))
    assert earlier[0].execute("PING") == "+PONG"


@pytest.mark.extended("test_hosts_have_exactly_the_users_of_the_model")
@pytest.mark.without("user", reason="the test replaces the list of users")
def test_host_that_missed_dropped_tombstones_revives_no_user(lan: Lan, hosts: tuple[Host, ...]) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--requirepass", "one", *USERS)
    second.join(first)
    wait_for_replicas(first, 1)
    first.cli.succeed("acl", "set", "ada", "on", ">a", "~*", "+@all")
    assert Session(second, "one").execute("ACL SETUSER eve on >e") == "+OK"
    assert Session(second, "one").execute("CONFIG REWRITE") == "+OK"
    marker = REGISTERED_HOST_PREFIX + second.host_id
    wait_until(lambda: first.cluster_map.settings.find(marker) is not None, "the host to register its users")
    second.cli.succeed("down")
    wait_until(lambda: first.cluster_map.hosts_by_id[second.host_id].is_fenced, "the host to be fenced")
    first.cli.succeed("acl", "set", "dan", "on", ">d")
    first.cli.succeed("acl", "delete", "ada", "bob", "dan")
    set_users(first.cli, {f"temporary{number}": "" for number in range(TOMBSTONES_MAX + 1)})
    first.cli.succeed("config", "set", "hz", "20")
    assert not any(first.cluster_map.settings.find(f"user {name}") for name in ("ada", "bob", "dan"))
    assert Session(first, "one").execute("SET key later") == "+OK"

    with lan.isolate(second.machine):
        second.cli.run("up", "--detach", *USERS, "--user", "dan on >d")
        revoked, unchanged = [Session(second, "ada a"), Session(second, "bob b")], Session(second, "cy c")
        assert all(each.is_authenticated for each in revoked)
        second.cli.kill_supervisor()
    wait_until(lambda: _has_caught_up(unchanged, revoked), "the host to catch up")
    second.cli.run("up", "--detach")
    wait_for_report(second.cli, "status", lambda output: "could undo a newer change" in output)
    second.cli.succeed("down")
    second.cli.run("up", "--detach", *USERS)
    assert json.loads(second.cli.succeed("acl", "list", "--json")).keys() == {"default", "cy"}
    assert not any(f"{name} " in second.directory.config_file.read_text() for name in ("ada", "bob", "dan"))


@pytest.mark.extended("test_node_deletes_its_own_users_only_if_it_missed_a_dropped_tombstone")
def test_busy_node_deletes_its_own_user_after_missing_dropped_tombstones(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--requirepass", "one")
    second.join(first)
    wait_for_replicas(first, 1)
    marker = REGISTERED_HOST_PREFIX + second.host_id
    wait_until(lambda: first.cluster_map.settings.find(marker) is not None, "the host to register its users")
    assert Session(second, "one").execute("ACL SETUSER eve on >e +ping") == "+OK"
    revoked = Session(second, "eve e")
    admin, busy = Session(second, "one"), Session(second, "one")
    assert admin.execute("CONFIG SET busy-reply-threshold 10") == "+OK"
    with lan.isolate(second.machine):
        wait_until(lambda: first.cluster_map.hosts_by_id[second.host_id].is_fenced, "the host to be fenced")
        first.cli.succeed("acl", "set", "eve", "on", ">e")
        first.cli.succeed("acl", "delete", "eve")
        set_users(first.cli, {f"temporary{number}": "" for number in range(TOMBSTONES_MAX + 1)})
        first.cli.succeed("config", "set", "hz", "20")
        assert first.cluster_map.settings.find("user eve") is None
        busy.send("EVAL_RO 'while true do end' 0")
        wait_until(lambda: admin.execute("PING").startswith("-BUSY"), "the script to block the node")
        # Otherwise TCP would still deliver the versions that have the tombstone.
        assert second.cli.bus.send_signal(signal.SIGKILL)
    wait_until(lambda: HORIZON_ENTRY in second.directory.config_file.read_text(), "the host to catch up")
    assert admin.execute("SCRIPT KILL") == "+OK"
    wait_until(lambda: not Session(second, "eve e").is_authenticated, "the user to be deleted")
    assert revoked.execute("PING") == ""


@pytest.mark.extended("needs two hosts")
@pytest.mark.without("tls", "user", reason="the test uses raw sockets and its own users")
def test_users_of_an_absent_hosts_options_can_be_deleted(hosts: tuple[Host, ...]) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--requirepass", "one", "--proxy-port", "6380")
    second.join(first, "--user", "eve on >e", "--user", "fay on >f", "--user", "gus on >g")
    marker = LOCAL_USER_PREFIX + "fay"
    wait_until(lambda: marker in first.directory.config_file.read_text(), "the host to register its users")
    second.cli.succeed("down")
    wait_until(lambda: first.cli.run("acl", "delete", "eve").returncode == 0, "the host to be fenced")
    assert "unknown user hal; no response from" in first.cli.run("acl", "delete", "hal").stderr
    assert Session(first, "one", 6380).execute("ACL DELUSER fay").startswith(":")
    second.cli.run("up", "--detach")
    wait_until(lambda: not Session(second, "fay f").is_authenticated, "the host to catch up")
    assert [Session(second, login).is_authenticated for login in ("eve e", "gus g")] == [False, True]


def _has_caught_up(unchanged: Session, revoked: list[Session]) -> bool:
    has_data = unchanged.read("key") == "later"
    assert not has_data or "later" not in [each.read("key") for each in revoked]
    return has_data


@pytest.mark.extended("test_pending_change_yields_to_a_missed_change")
def test_start_commits_a_changed_password_unless_it_conflicts_with_a_missed_change(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--requirepass", "one")
    second.join(first)
    first.cli.succeed("up", "--requirepass", "two")
    second.cli.succeed("down")
    wait_until(
        lambda: first.cli.run("up", "--requirepass", "three").returncode == 0,
        "the host to be detected as down",
    )
    started = second.cli.run("up", "--detach", "--requirepass", "four")
    assert (started.returncode, "password  NOT changed" in started.stdout) == (1, True), started.stderr
    assert not Session(second, "four").is_authenticated
    wait_for_report(second.cli, "status", lambda output: "could undo a newer change" in output)

    # Without a quorum, the change remains pending, even if the supervisor is replaced.
    second.cli.succeed("down")
    with lan.isolate(second.machine):
        started = second.cli.run("up", "--detach", "--requirepass", "five")
        assert (started.returncode, "on all hosts yet" in started.stdout) == (1, True), started.stderr
        second.cli.kill_supervisor()
    second.cli.run("up", "--detach")
    wait_until_resolved(second.cli, "is not in effect", source="status")
    wait_until(lambda: Session(first, "five").is_authenticated, "the new password on the other host")
    assert not any(Session(host, "three").is_authenticated for host in (first, second))


@pytest.mark.extended
def test_partitioned_host_closes_sessions_of_changed_users_when_it_reconnects(
    lan: Lan, hosts: tuple[Host, ...]
) -> None:
    first, second, _third = hosts
    first.up("--nodes", "1", "--replicas", "0", "--cluster-node-timeout", "1000", *USERS)
    second.join(first)
    wait_for_replicas(first, 1)
    with lan.isolate(second.machine):
        wait_until(lambda: first.cluster_map.hosts_by_id[second.host_id].is_fenced, "the host to be fenced")
        first.cli.succeed("acl", "set", "bob", "resetpass", ">other")
        assert first.set("key", "later") == ""
        revoked, unchanged = Session(second, "bob b"), Session(second, "cy c")
        assert revoked.is_authenticated
    wait_until(lambda: _has_caught_up(unchanged, [revoked]), "the host to catch up")
    assert revoked.execute("PING") == ""
    assert Session(second, "bob other").is_authenticated
