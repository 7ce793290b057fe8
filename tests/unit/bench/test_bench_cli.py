import json
from collections.abc import Iterator

import click
import pytest
from click.testing import CliRunner

from pycluster.bench.compare import main
from pycluster.bench.servers import Server, running_server, server_kind
from pycluster.cli.commands.bench import Address, bench, parse_address


@pytest.fixture(scope="module")
def valkey() -> Iterator[Server]:
    """A Valkey server shared by the tests in this module."""
    with running_server(server_kind("valkey"), core=None) as server:
        yield server


@pytest.mark.parametrize(
    "arguments",
    [
        ["localhost"],
        ["localhost:0"],
        ["localhost:70000"],
        ["localhost:1", "--mix", "0:0"],
        ["localhost:1", "--mix", "10"],
        ["localhost:1", "--rate", "0"],
        ["localhost:1", "--rate", "10", "--pipeline", "4"],
        ["localhost:1", "--ops", "10", "--duration", "4"],
        ["localhost:1", "--core", "100000"],
        ["localhost:1", "--key-size", "3", "--no-fill"],
        ["localhost:1", "--value-size", "-1"],
        ["localhost:1", "--duration", "-1"],
    ],
)
def test_invalid_arguments_exit_with_status_2(arguments: list[str]) -> None:
    result = CliRunner().invoke(bench, arguments)
    assert result.exit_code == 2, result.output


def test_address_can_include_credentials() -> None:
    context = click.Context(bench)
    address = parse_address(context, bench.params[0], "redis://ann:p%40ss@[::1]:7000")
    assert address == Address(host="::1", port=7000, username="ann", password="p@ss")
    assert parse_address(context, bench.params[0], "there:1") == Address("there", 1, None, None)


def test_load_prefills_keys_and_prints_json(valkey: Server) -> None:
    arguments = [
        f"127.0.0.1:{valkey.port}",
        "--rate",
        "5000",
        "--ops",
        "500",
        "--warm-up",
        "0",
        "--keys",
        "200",
    ]
    result = CliRunner().invoke(bench, [*arguments, "--mix", "1:0", "--json"])
    data = json.loads(result.output)
    assert (data["report"]["hits"], data["report"]["misses"]) == (500, 0)
    assert data["settings"]["rate"] == 5_000.0


def test_closed_loop_run_prints_table(valkey: Server) -> None:
    address = f"127.0.0.1:{valkey.port}"
    result = CliRunner().invoke(
        bench, [address, "--pipeline", "8", "--ops", "400", "--warm-up", "0", "--keys", "50"]
    )
    assert result.exit_code == 0, result.output
    assert "closed loop, pipeline 8" in result.output
    assert "p99.99" in result.output


def test_unknown_benchmark_exits_with_status_2() -> None:
    result = CliRunner().invoke(main, ["--only", "nothing"])
    assert result.exit_code == 2
    assert result.output == "Error: unknown row nothing: run `scripts/bench --list` to see the names\n"


def test_list_option_prints_benchmark_names() -> None:
    result = CliRunner().invoke(main, ["--list"])
    assert "get-100-p16 " in result.output
    assert "memory-16-8 " in result.output
