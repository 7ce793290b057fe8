"""One command on any host changes the ports and the backup schedule of all hosts."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from hosts.machines import Host, wait_for_placement, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.cluster.map.fact_names import REGISTERED_HOST_PREFIX
from pycluster.supervisor.changes.checks.ports import bind_errno
from pycluster.supervisor.directory.node_settings import eviction_policy
from pycluster.supervisor.duties.backup_schedule import Schedule

NODE = ("--nodes", "1", "--replicas", "0")


def up(host: Host, *args: str) -> str:
    result = host.cli.run("up", *args)
    assert result.returncode == 0, result.stderr
    return result.stderr


def timeouts(host: Host) -> dict[int, int]:
    return {each.number: each.timeout_ms for each in host.cli.config.proxy_ports}


def schedule_of(host: Host) -> tuple[int, int]:
    schedule = Schedule.load(host.cli.path)
    return schedule.every_s, schedule.keep


@pytest.mark.extended
def test_changes_reach_a_stopped_host_and_survive_outdated_start_commands(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    script = ("--cache-port", "6380,timeout=7", "--proxy-port", "6381")
    backups = ("--backup-dir", str(first.folder / "backups"), "--backup-keep", "3")
    first.up(*NODE, *script, *backups)
    for host in (second, third):
        host.join(first, *script, "--backup-keep", "3")
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    third.cli.succeed("down")
    wait_until(lambda: all(host.cluster_map.fenced_hosts for host in (first, second)), "the fencing")

    changes = ("--redis-port", "6379,maxmemory=50mb", "--cache-port", "6380,timeout=9", "--proxy-port", "0")
    notes = up(second, *changes, "--backup-every", "2h", "--backup-keep", "5")
    assert "will apply the change when it returns" in notes
    wanted = {6379: 5_000, 6380: 9_000}
    assert timeouts(first) == timeouts(second) == wanted
    assert schedule_of(first) == (7_200, 5)
    first.connect(6379).set("job", "queued")

    # This script already names the new port, but still has the other ports' old options.
    third.up(*script, "--redis-port", "6379")
    wait_until(lambda: timeouts(third) == wanted, "the returning host's ports")
    wait_for_replicas(first, 2)
    assert third.connect(6379).get("job") == "queued"
    assert third.cli.config.port_settings == {6379: {"maxmemory": "50mb"}}

    first.cli.succeed("down")
    warnings = up(first, "--detach", *script, *backups)
    for ignored in ("the options of port 6380", "the options of port 6381", "--backup-keep"):
        assert f"ignoring {ignored}" in warnings
    assert (timeouts(first), schedule_of(first)) == (wanted, (7_200, 5))

    # A refused command changes nothing, and a restart does not undo the move of the backups.
    refused = third.cli.run("up", "--plain-port", "6379=0", "--backup-keep", "1")
    assert (refused.returncode, schedule_of(first)) == (2, (7_200, 5))
    up(third, "--redis-port", "6379,maxmemory=60mb", "--backup-dir", str(third.folder / "moved"))
    assert [host.cli.config.port_settings for host in hosts] == [{6379: {"maxmemory": "60mb"}}] * 3
    assert schedule_of(third) == (7_200, 5)
    up(first, "--backup-dir", "")
    first.cli.succeed("down")
    assert "ignoring --backup-dir" in up(first, "--detach", *script, *backups)
    assert not Schedule.load(first.cli.path).folder

    # A changed script applies to all hosts, even if it returns to an earlier value.
    for timeout_s in (8, 7):
        first.cli.succeed("down")
        first.cli.succeed("up", "--detach", "--cache-port", f"6380,timeout={timeout_s}")
        expected = wanted | {6380: timeout_s * 1_000}
        wait_until(lambda: all(timeouts(host) == expected for host in hosts), "the timeout")  # noqa: B023


@pytest.mark.extended("test_changes_reach_a_stopped_host_and_survive_outdated_start_commands")
def test_port_that_is_taken_on_another_host_is_refused_or_opened_later(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up(*NODE, "--cluster-databases", "16")
    join = ("--bind", second.machine.address, "--join", f"{first.machine.address}:17000")
    preview = second.cli.succeed("up", "--dry-run", *join, "--secret-file", str(first.cli.path / "secret"))
    assert "would add 1 node" in preview
    assert (second.cli.path.exists(), len(first.cluster_map.hosts)) == (False, 1)
    second.join(first)
    wait_for_replicas(first, 1)
    markers = {REGISTERED_HOST_PREFIX + host.host_id for host in (first, second)}
    wait_until(
        lambda: all(host.cli.config.common.keys() >= markers for host in (first, second)),
        "the hosts to register their users",
    )
    with closing(second.machine.run(lambda: socket.create_server((second.machine.address, 6380)))):
        configs = first.cli.config, second.cli.config
        refused = first.cli.run("up", "--redis-port", "6380", "--hz", "20", "--cache", "200mb")
        assert refused.returncode == 2
        assert f"{second.machine.address}:17000: port 6380 is in use" in refused.stderr
        assert (first.cli.config, second.cli.config) == configs

        for _attempt in range(2):
            first.cli.kill_supervisor()
            refused = first.cli.run("up", "--detach", "--cache-port", "6380")
            assert (refused.returncode, "port 6380 is in use" in refused.stdout) == (1, True), refused.stderr
            wait_until(lambda: not timeouts(first), "the withdrawal")
            wait_until(
                lambda: first.machine.run(lambda: bind_errno(first.machine.address, 6380)) is None,
                "the closed listener",
            )
        assert "port 6380 is in use" in first.cli.run("status").stdout

        # A host without a supervisor cannot check the port.
        second.cli.kill_supervisor()
        assert "--cache applies only to this host" in up(first, "--cache-port", "6380", "--cache", "200mb")
        up(second, "--detach")
        wait_until(lambda: "cannot listen" in second.cli.run("status").stdout, "the report")
        status = second.cli.run("status")
        assert "cannot listen on port 6380" in status.stdout
        assert status.returncode == 1
        assert eviction_policy(second.cli.config, 0) == "allkeys-s3fifo"
        assert second.node().config_get("maxmemory-policy") == {"maxmemory-policy": "allkeys-s3fifo"}
    wait_until(lambda: timeouts(second) == {6380: 5_000}, "the retry")

    commands = {
        first: ("--hz", "20", "--cache-port", "6381,timeout=2", "--redis-port", "6379"),
        second: ("--hz", "30", "--cache-port", "6381,timeout=3", "--redis-port", "6379"),
    }
    with ThreadPoolExecutor(2) as pool:
        list(pool.map(lambda host: up(host, *commands[host]), commands))
    results = {(host.node().config_get("hz")["hz"], timeouts(host)[6381]) for host in commands}
    assert results in ({("20", 2_000)}, {("30", 3_000)})
    assert [len(host.cli.config.nodes_of_port("6379")) for host in commands] == [1, 1]

    # Without a quorum, a change stays on its host, and is committed even after a restart.
    first.cli.succeed("down")
    assert "only this host has the change" in up(second, "--cache-port", "6380,timeout=9")
    second.cli.succeed("down")
    for host in (first, second):
        up(host, "--detach")
    wait_until(lambda: timeouts(first)[6380] == timeouts(second)[6380] == 9_000, "the late commit")


@pytest.mark.extended
def test_automatic_placement_gives_a_new_port_its_replica_on_another_host(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up("--nodes", "2", "--replicas", "1", "--placement", "auto")
    second.join(first, "--nodes", "2")
    wait_for_placement(first, second)
    up(first, "--redis-port", "6379")
    wait_for_replicas(first, 1)
    assert [len(host.cli.config.nodes_of_port("6379")) for host in (first, second)] == [1, 1]
    up(second, "--redis-port", "6379=0")
    assert [(host.cli.config.ports, len(host.cli.config.nodes)) for host in (first, second)] == [({}, 2)] * 2


@pytest.mark.extended("the unit tests of a start's users and databases")
def test_start_undoes_the_password_of_a_start_but_not_of_a_command(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up(*NODE, "--requirepass", "a", "--cluster-databases", "16")
    second.join(first, "--requirepass", "a")
    wait_for_replicas(first, 1)

    def start(host: Host, password: str, *args: str) -> int:
        host.cli.kill_supervisor()
        return host.cli.run("up", "--detach", "--requirepass", password, *args).returncode

    assert [start(first, "b"), start(second, "b"), start(second, "a")] == [0, 0, 0]
    up(first, "--requirepass", "c")
    assert [start(second, "c"), start(second, "a")] == [0, 1]
    assert start(second, "c", "--cluster-databases", "4") == 0
    wait_until(
        lambda: all(host.cli.config.settings["cluster-databases"] == "4" for host in (first, second)),
        "the lower count",
    )
