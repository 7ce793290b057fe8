"""The default number of proxy threads, and the report of a saturated proxy."""

import pytest
from unit.supervisor.diagnostics.test_cluster_checks import cluster_with

from pycluster.node.proxy.spec import default_workers
from pycluster.supervisor.diagnostics.checks.proxy_checks import check_proxy_ports


def test_default_workers_are_half_of_the_cores_within_limits() -> None:
    assert [*map(default_workers, (1, 2, 3, 4, 8, 16, 96))] == [1, 1, 1, 2, 4, 8, 8]


@pytest.mark.parametrize("stats", [{"utilization": 0.8}, {}], ids=["spare time", "earlier release"])
def test_proxy_that_is_not_known_to_be_saturated_is_not_reported(stats: dict[str, float]) -> None:
    assert [*check_proxy_ports(cluster_with(format_cmd=str), {6380: stats}, 8)] == []


@pytest.mark.parametrize(
    ("workers", "clients", "remedy"),
    [
        (2, 50, "add proxy threads: `up --detach --proxy-workers 4`"),
        (4, 50, "add proxy threads: `up --detach --proxy-workers 7`"),
        (7, 50, "add cores"),
        (2, 1, "spread the requests over more connections"),
    ],
)
def test_remedy_for_a_saturated_proxy_fits_its_cause(workers: int, clients: int, remedy: str) -> None:
    stats = {"utilization": 0.97, "workers": workers, "connected_clients": clients}
    (finding,) = [*check_proxy_ports(cluster_with(format_cmd=str), {6380: stats}, 8)]
    assert (finding.where, "97 % of a core" in finding.problem) == ("port 6380", True)
    assert str(finding.remedy).startswith(remedy)
