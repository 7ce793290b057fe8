"""One command on any host closes a port with its own nodes, or changes the number of databases."""

import signal
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import redis
from hosts.machines import Host, wait_for_replicas, wait_for_voters
from hosts.test_description import NODE, up
from support.waiting import wait_until


def execute(host: Host, port: int, command: str, database: int = 0) -> Any:
    with host.client(port, is_admin=command.startswith("KEYS"), db=database, decode_responses=True) as client:
        return client.execute_command(*command.split())


def assert_closed(host: Host, port: int) -> None:
    config = host.cli.config
    assert port not in (*config.ports, *config.port_settings, *config.plain_ports)
    assert {each.name for each in (host.cli.path / "nodes").iterdir()} == {plan.name for plan in config.nodes}
    with pytest.raises(redis.ConnectionError, match="refused"):
        execute(host, port, "PING")


def stop(host: Host, *remaining: Host) -> None:
    host.cli.succeed("down")
    wait_until(lambda: all(each.cluster_map.fenced_hosts for each in remaining), "the fencing")


@pytest.mark.extended
def test_closed_port_and_new_databases_reach_all_hosts(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up(*NODE, "--redis-port", "6379", "--cache", "100mb")
    second.join(first, "--nodes", "1", "--primaries", "1")
    assert second.cli.config.relayed_ports == (6379,)
    execute(first, 6379, "MSET a 1 b 2")

    notes = up(second, "--redis-port", "6379=0", "--cache-port", "6380", "--yes")
    assert notes.count("closing port 6379 deletes 2 keys") == 1
    for host in (first, second):
        assert_closed(host, 6379)
        assert host.node().config_get("maxmemory") == {"maxmemory": str(100 << 20)}
        assert host.node().config_get("cluster-databases") == {"cluster-databases": "16"}

    execute(second, 6380, "SET key value", database=9)
    refused = second.cli.run("up", "--cluster-databases", "4")
    assert "has keys in database 9" in refused.stderr
    assert (refused.returncode, second.cli.config.settings["cluster-databases"]) == (2, "16")


@pytest.mark.extended(
    "test_closed_port_and_new_databases_reach_all_hosts, and the unit tests of closed ports"
)
def test_returning_host_replaces_the_nodes_of_a_reopened_port(hosts: tuple[Host, ...]) -> None:
    first, second, third = hosts
    script = ("--plain-port", "6379", "--memcached-port", "11211", "--cluster-databases", "2")
    first.up(*NODE, *script, "--cache-port", "6380")
    for host in (second, third):
        host.join(first)
    wait_for_voters(first, 3)
    wait_for_replicas(first, 2)
    execute(first, 6379, "SET old 1")
    stop(first, second, third)

    up(second, "--plain-port", "6379=0", "--memcached-port", "0", "--yes")
    for port in (6379, 11211):
        assert_closed(third, port)
    up(third, "--plain-port", "6379", "--cluster-databases", "8", "--hz", "20")
    execute(third, 6379, "SET new 1")
    execute(third, 6380, "SET key value", database=7)

    first.up(*script)
    wait_for_replicas(second, 2)
    first.cli.wait_until_healthy("the returning host")
    assert_closed(first, 11211)
    assert execute(first, 6380, "GET key", database=7) == "value"

    for outdated in (script, ("--plain-port", "6379=0", "--yes")):
        first.cli.succeed("down")
        assert "warning" in up(first, "--detach", *outdated)
        wait_for_replicas(second, 2)
        assert execute(first, 6379, "KEYS *") == ["new"]
        assert_closed(first, 11211)
        assert first.cli.config.settings["cluster-databases"] == "8"


@pytest.mark.extended("test_closed_port_and_new_databases_reach_all_hosts")
def test_next_supervisor_completes_an_interrupted_close(hosts: tuple[Host, ...]) -> None:
    first, second, _ = hosts
    first.up(*NODE, "--redis-port", "6379")
    second.join(first)
    wait_for_replicas(first, 1)
    supervisor = second.cli.supervisor
    with ThreadPoolExecutor() as pool:
        pool.submit(second.cli.run, "up", "--redis-port", "6379=0", "--yes")
        wait_until(lambda: len(first.cluster_map.shards) == 1, "the commit")
        supervisor.send_signal(signal.SIGKILL)
    assert second.cli.config.ports
    up(second, "--detach")
    wait_until(lambda: not (first.cli.config.ports or second.cli.config.ports), "the removal")
    second.cli.wait_until_healthy()
    for host in (first, second):
        assert_closed(host, 6379)
