"""The report of a panic that the proxy has contained."""

import pytest
from unit.supervisor.diagnostics.test_cluster_checks import cluster_with

from pycluster.supervisor.diagnostics.checks.proxy_checks import check_proxy_ports


@pytest.mark.parametrize("stats", [{"panics": 0}, {}], ids=["no panic", "earlier release"])
def test_port_without_a_panic_is_not_reported(stats: dict[str, int]) -> None:
    assert [*check_proxy_ports(cluster_with(format_cmd=str), {6380: stats}, 8)] == []


def test_panic_is_reported_with_its_port_and_a_remedy_that_resets_the_count() -> None:
    (finding,) = [
        *check_proxy_ports(cluster_with(format_cmd=str), {6379: {"panics": 0}, 6380: {"panics": 2}}, 8)
    ]
    assert (finding.where, finding.command) == ("port 6380", "restart proxy")
    assert finding.problem.startswith("has closed 2 connections after an internal error")
