"""The commands that a new user tries on a cluster with a Redis port and a cache port."""

import json

import pytest
import redis
from support.command_line import CommandLine
from support.waiting import wait_until

from pycluster.supervisor.changes.checks.ports import find_free_port_range


@pytest.fixture(scope="module")
def cli(tmp_path_factory):
    cli, port = CommandLine(tmp_path_factory.mktemp("first-steps") / "cluster"), find_free_port_range(8)
    ports = f"--redis-port {port},timeout=60 --cache-port {port + 1},timeout=60 --port {port + 2}"
    cli.succeed("up", "--detach", "--nodes", "4", "--replicas", "1", *ports.split())
    yield cli
    cli.succeed("down")


@pytest.mark.extended
def test_top_counts_each_application_connection_once(cli):
    def count():
        return json.loads(cli.succeed("top", "--once", "--json"))["clients"]

    wait_until(lambda: count() == 0, "no clients in an unused cluster")
    ports = (*cli.config.port_numbers("redis"), *cli.config.port_numbers("cache"), cli.config.nodes[0].port)
    clients = [redis.Redis(port=port) for port in ports]
    assert [client.dbsize() for client in clients] == [0, 0, 0]
    wait_until(lambda: count() == 3, "one client for each port")
    for client in clients:
        client.close()


@pytest.mark.extended
def test_logs_and_restart_accept_the_number_of_a_redis_port(cli):
    [port], [cache_port] = cli.config.port_numbers("redis"), cli.config.port_numbers("cache")
    names = {plan.name for plan in cli.config.nodes if plan.plain_port == port}
    assert {line.split()[0] for line in cli.succeed("logs", str(port)).splitlines()} == {"proxy", *names}
    before = cli.pids()
    with redis.Redis(port=port) as client:
        client.set("job", "queued")
        cli.succeed("restart", str(port))
        assert client.getdel("job") == b"queued"
    assert {name for name, pid in cli.pids().items() if pid != before[name]} == names
    assert "restart proxy" in cli.run("restart", str(cache_port)).stderr


def test_adding_the_console_prints_its_url(cli):
    port = find_free_port_range(1)
    assert f"http://127.0.0.1:{port}/" in cli.run("up", "--console-port", str(port)).stderr


def test_compression_option_suggests_value_compression(cli):
    for args in (("--compression", "yes"), ("--compression",)):
        assert "did you mean --value-compression?" in cli.run("up", *args).stderr
