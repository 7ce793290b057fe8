"""`doctor` names the tracking table or the scripts that displace a node's keys, and its remedy works."""

from collections.abc import Iterator
from contextlib import suppress
from typing import Any

import pytest
import redis
from support.advice import advised_commands, follow_advice, wait_for_report
from support.command_line import CommandLine

from pycluster.supervisor.changes.checks.ports import find_free_port_range

pytestmark = pytest.mark.extended

PASSWORD = "a-long-test-password"
KEYS_COUNT = 200


@pytest.fixture(scope="module")
def cli(tmp_path_factory: pytest.TempPathFactory) -> Iterator[CommandLine]:
    cli, port = CommandLine(tmp_path_factory.mktemp("consumers") / "data"), find_free_port_range(4)
    layout = f"--nodes 1 --replicas 0 --port {port} --redis-port {port + 3},maxmemory-policy=allkeys-lru"
    with cli:
        cli.succeed("up", "--detach", *layout.split(), "--maxmemory", "8mb", "--requirepass", PASSWORD)
        yield cli


@pytest.fixture
def client(cli: CommandLine) -> Iterator[Any]:
    """A client of the Redis port, whose keys take half of `maxmemory`."""
    with redis.Redis(port=cli.config.plain_ports[0], password=PASSWORD, protocol=3) as client:
        assert store_keys(client) == KEYS_COUNT
        yield client


def store_keys(client: Any) -> int:
    """Write the keys, and return how many of them remain."""
    with suppress(redis.OutOfMemoryError):
        for number in range(KEYS_COUNT):
            client.set(number, "v" * 20_000)
    return int(client.dbsize())


@pytest.mark.parametrize(("count", "name_bytes"), [(60_000, 30), (10_000, 1_000)])
def test_tracking_table_evicts_keys(cli: CommandLine, client: Any, count: int, name_bytes: int) -> None:
    def read_missing_keys() -> None:
        client.execute_command("CLIENT", "TRACKING", "ON")
        for start in range(0, count, 100):
            client.exists(*(str(number).zfill(name_bytes) for number in range(start, start + 100)))

    cli.succeed("config", "set", "tracking-table-max-keys", "1000000")
    read_missing_keys()
    assert store_keys(client) < KEYS_COUNT
    follow_advice(cli, "tracking table")
    client.connection_pool.disconnect()
    read_missing_keys()
    assert store_keys(client) == KEYS_COUNT


def test_loaded_scripts_evict_every_key(cli: CommandLine, client: Any) -> None:
    for number in range(90):
        client.script_load(f"return {number}".ljust(100_000))
    assert store_keys(client) == 0
    assert "delete keys" not in wait_for_report(cli, "doctor", lambda output: "OOM" in output)
    follow_advice(cli, "90 cached scripts")
    assert store_keys(client) == KEYS_COUNT


def test_function_libraries_evict_keys(cli: CommandLine, client: Any) -> None:
    for number in range(25):
        code = f"#!lua name=library{number}\nredis.register_function('f{number}', function() end)"
        client.function_load(code.ljust(100_000))
    assert store_keys(client) < KEYS_COUNT
    [command] = advised_commands(cli, "25 function libraries")
    for number in range(25):
        client.function_delete(f"library{number}")
    cli.shell(command)
    assert store_keys(client) == KEYS_COUNT
