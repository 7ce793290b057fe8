"""A rolling restart handles one host at a time and stops at the first failure."""

from collections.abc import Iterable

import attrs
import pytest
from unit.cluster.plans import HOST_ID, planned_cluster_map

from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.messages.host_requests import RestartHost, RestartStatus, RestartStatusRequest
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.runner.rolling_restart import all_hosts
from pycluster.supervisor.runner.rolling_restart.all_hosts import other_hosts_in_restart_order, restart_hosts

SECOND, THIRD = (HostRecord(host_id=digit * 40, bus_host=f"10.0.0.{digit}", bus_port=17000) for digit in "23")


@pytest.fixture(autouse=True)
def _no_waiting(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(all_hosts, "POLL_INTERVAL_S", 0)


class _FakeHosts:
    """Fake hosts that return scripted replies in order."""

    def __init__(self, replies: Iterable[RestartStatus]) -> None:
        self._replies = iter(replies)
        self.requests: list[RestartHost | RestartStatusRequest] = []
        self.output: list[str] = []

    def send(self, message: RestartHost | RestartStatusRequest) -> RestartStatus:
        self.requests.append(message)
        return next(self._replies)

    def restart(self) -> None:
        restart_hosts((SECOND, THIRD), self.send, lambda: self.output.append("whole"), self.output.append)


def test_hosts_without_nodes_restart_last() -> None:
    cluster_map = planned_cluster_map()
    members = (attrs.evolve(cluster_map.members[0], host_id=THIRD.host_id), *cluster_map.members[1:])
    cluster_map = attrs.evolve(cluster_map, hosts=(SECOND, *cluster_map.hosts, THIRD), members=members)
    assert other_hosts_in_restart_order(cluster_map, HOST_ID) == [THIRD, SECOND]


def test_next_host_restarts_after_previous_is_done_and_cluster_is_healthy() -> None:
    unreachable = RestartStatus(problem="Connection refused")
    done = RestartStatus(lines=("bus restarted", "7000 restarted"), is_done=True)
    hosts = _FakeHosts(
        [RestartStatus(), RestartStatus(lines=("bus restarted",)), unreachable, done, RestartStatus(), done]
    )
    hosts.restart()
    lines = ["  bus restarted", "  7000 restarted"]
    second, third = "host 22222222 at 10.0.0.2:17000:", "host 33333333 at 10.0.0.3:17000:"
    assert hosts.output == ["whole", second, *lines, "whole", third, *lines]


def test_first_failure_aborts_and_lists_remaining_hosts() -> None:
    hosts = _FakeHosts([RestartStatus(), RestartStatus(is_done=True, problem="7000 does not serve")])
    with pytest.raises(
        SupervisorError, match=r"0\.2:17000: 7000 does not serve; not restarted yet: 33333333"
    ):
        hosts.restart()
    assert {each.host_id for each in hosts.requests} == {SECOND.host_id}
