"""The growth suite covers the documented limits, flags growing costs, and rejects wrong replies."""

import re
from collections.abc import Callable, Collection

import hiredis
import pytest
from click.testing import CliRunner

from pycluster.bench.errors import BenchError
from pycluster.bench.growth import command
from pycluster.bench.growth.cases import Containing, Dimension, Expected, Interface, Operation, Scenario
from pycluster.bench.growth.dimensions import DIMENSIONS
from pycluster.bench.growth.runner import Case, Servers, list_cases, run_dimension
from pycluster.bench.growth.verdicts import Cost
from pycluster.bench.servers import REPOSITORY_ROOT


def flags_of(cost: Callable[[str, int], Cost], *, touches_all: bool = False) -> list[str]:
    """Return the flags of an operation that has ``cost(server, size)``, at the sizes 10 and 1,000."""

    def scenario(size: int) -> Scenario:
        operation = Operation("op", [("PING", "PONG")], via=[Interface.CACHE_PORT], touches_all=touches_all)
        return Scenario(operations=[operation], crowd=[["PING"]] * size)

    def measure(server: str, scenario: Scenario, cases: Collection[Case], laps: int) -> dict[Case, Cost]:
        return dict.fromkeys(cases, cost(server, len(scenario.crowd)))

    dimension = Dimension("crowd", 10, 1_000, scenario)
    (result,) = run_dimension(dimension, list_cases(dimension), measure)
    return result.flags


def test_every_documented_limit_except_hosts_and_nodes_has_a_dimension() -> None:
    page = (REPOSITORY_ROOT / "docs/reference/limits.md").read_text(encoding="utf-8")
    documented = set(re.findall(r"^\| ([^|]+) \| \d", page, re.MULTILINE))
    assert {limit for each in DIMENSIONS for limit in each.limits} == documented - {"Hosts", "Nodes"}


def test_every_dimension_grows_10_to_100_times_and_has_distinct_cases() -> None:
    assert len({each.name for each in DIMENSIONS}) == len(DIMENSIONS)
    for dimension in DIMENSIONS:
        assert 10 <= dimension.large / dimension.small <= 100, dimension.name
        cases = list_cases(dimension)
        assert len(set(cases)) == len(cases) > 0, dimension.name


@pytest.mark.parametrize(
    ("cost", "flags"),
    [
        (lambda size: Cost(server_us=50 + size / 20, client_us=20, aof_bytes=40), []),
        (lambda size: Cost(server_us=50 + size), ["server CPU"]),
        (lambda size: Cost(server_us=50, client_us=size), ["client CPU"]),
        (lambda size: Cost(server_us=50, aof_bytes=size), ["AOF"]),
    ],
)
def test_cost_that_more_than_triples_is_flagged(cost: Callable[[int], Cost], flags: list[str]) -> None:
    assert flags_of(lambda _, size: cost(size)) == flags


@pytest.mark.parametrize(
    ("ours", "flags"),
    [
        (lambda size: 2 * size, []),
        (lambda size: 3 * size, ["peer"]),
        (lambda size: size**2, ["server CPU", "peer"]),
    ],
)
def test_operation_that_touches_everything_may_be_linear_and_close_to_the_peer(
    ours: Callable[[int], int], flags: list[str]
) -> None:
    def cost(server: str, size: int) -> Cost:
        return Cost(server_us=ours(size) if server == "pycluster" else size)

    assert flags_of(cost, touches_all=True) == flags


def test_flag_that_the_second_measurement_does_not_confirm_is_dropped() -> None:
    measured_us = iter([50, 500, 50, 55])
    assert flags_of(lambda *_: Cost(server_us=next(measured_us))) == []


@pytest.mark.parametrize(
    ("expected", "reply"),
    [
        ("OK", hiredis.ReplyError("ERR OK")),
        (Containing(""), hiredis.ReplyError("ERR unknown command")),
        ("OK", [b"OK", hiredis.ReplyError("OOM")]),
        ("v", None),
        (Containing(""), None),
        (1, 0),
        (int, b"1"),
        ("member", []),
    ],
)
def test_error_or_unexpected_reply_is_not_measured(expected: Expected, reply: object) -> None:
    with pytest.raises(BenchError, match="COMMAND"):
        Operation("op", [("COMMAND", expected)]).check([reply])


@pytest.mark.parametrize(("large_us", "status"), [(60, 0), (600, 1)])
def test_exit_status_reports_a_flag(monkeypatch: pytest.MonkeyPatch, large_us: int, status: int) -> None:
    def measure(
        _: Servers, server: str, scenario: Scenario, cases: Collection[Case], laps: int
    ) -> dict[Case, Cost]:
        return dict.fromkeys(cases, Cost(server_us=large_us if len(scenario.crowd) > 100 else 50))

    monkeypatch.setattr(Servers, "measure", measure)
    result = CliRunner().invoke(command.main, ["--only", "connections/INFO", "--via", "cache port"])
    assert (result.exit_code, result.stdout.splitlines()[-1]) == (status, f"{status} of 1 cases are flagged.")
