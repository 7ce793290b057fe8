"""One command on any host changes the ports and the backup schedule of all hosts."""

import socket
from contextlib import closing

from hosts.machines import Host, connect, wait_for_replicas, wait_for_voters
from support.waiting import wait_until

from pycluster.supervisor.backups.schedule import Schedule
from pycluster.supervisor.directory.node_settings import eviction_policy

NODE = ("--nodes", "1", "--replicas", "0")


def up(host: Host, *args: str) -> str:
    result = host.cli.run("up", *args)
    assert result.returncode == 0, result.stderr
    return result.stderr


def timeouts(host: Host) -> dict[int, int]:
    return {each.port: each.timeout_ms for each in host.cli.config.proxy_ports}


def schedule_of(host: Host) -> tuple[int, int]:
    schedule = Schedule.load(host.cli.path)
    return schedule.every_s, schedule.keep


def test_changes_reach_a_stopped_host_and_survive_outdated_start_commands(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    script = ("--cache-port", "6380,timeout=7", "--proxy-port", "6381")
    backups = ("--backup-dir", str(first.folder / "backups"), "--backup-keep", "3")
    first.up(*NODE, *script, *backups)
    for host in (second, third):
        host.join(first, *script)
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
    first.machine.run(lambda: connect(first.machine.address, 6379).set("job", "queued"))

    # This script already names the new port, but still has the other ports' old options.
    third.up(*script, "--redis-port", "6379")
    wait_until(lambda: timeouts(third) == wanted, "the returning host's ports")
    wait_for_replicas(first, 2)
    assert third.machine.run(lambda: connect(third.machine.address, 6379).get("job")) == "queued"
    assert third.cli.config.port_settings == {6379: {"maxmemory": "50mb"}}

    first.cli.succeed("down")
    warnings = up(first, "--detach", *script, *backups)
    for ignored in ("the options of port 6380", "the options of port 6381", "--backup-keep"):
        assert f"ignoring {ignored}" in warnings
    assert (timeouts(first), schedule_of(first)) == (wanted, (7_200, 5))

    # A changed script applies to all hosts, also if it returns to an earlier value.
    for timeout_s in (8, 7):
        first.cli.succeed("down")
        first.cli.succeed("up", "--detach", "--cache-port", f"6380,timeout={timeout_s}")
        expected = wanted | {6380: timeout_s * 1_000}
        wait_until(lambda: all(timeouts(host) == expected for host in hosts), "the timeout")  # noqa: B023


def test_host_that_cannot_open_a_port_is_reported_and_catches_up(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up(*NODE, "--cluster-databases", "16")
    second.join(first)
    wait_for_replicas(first, 1)
    with closing(second.machine.run(lambda: socket.create_server((second.machine.address, 6380)))):
        notes = up(first, "--cache-port", "6380", "--cache", "200mb")
        assert "cannot listen on port 6380" in notes
        assert "--cache applies only to this host" in notes
        assert "cannot listen on port 6380" in second.cli.run("status").stdout
        assert eviction_policy(second.cli.config, 0) == "allkeys-s3fifo"
        assert second.node().config_get("maxmemory-policy") == {"maxmemory-policy": "allkeys-s3fifo"}
    wait_until(lambda: timeouts(second) == {6380: 5_000}, "the retry")
