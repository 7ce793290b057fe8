"""The order of a rolling restart, and what it waits for."""

import attrs
import pytest
from unit.supervisor.test_wholeness import LOOK, node

from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.report.redundancy import ClusterState
from pycluster.supervisor.report.report import NodeReport
from pycluster.supervisor.rolling_restart import nodes as rolling


def look(*nodes: NodeReport) -> ClusterState:
    """Return a cluster state with the given nodes."""
    return ClusterState(report=attrs.evolve(LOOK.report, nodes=nodes))


def test_replicas_restart_first_and_roles_are_rechecked() -> None:
    nodes = [node(0, "primary"), node(1, "replica", "up")]

    def restart(each: NodeReport) -> None:
        if each.role == "primary":
            nodes[:] = node(0, "replica", "up"), node(1, "primary")

    done = [each.name for each in rolling.restart_one_by_one(lambda: look(*nodes), restart, print)]
    assert done == ["7001", "7000"]


def test_next_restart_waits_until_all_replicas_are_in_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rolling, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(rolling, "NOTIFY_AFTER_S", 0)
    whole = node(1, "replica", "up")
    syncs, starts = attrs.evolve(whole, link="sync"), attrs.evolve(whole, state="starting")
    looks = [whole, syncs, starts, whole, whole, whole]
    restarted: list[NodeReport] = []
    said: list[str] = []
    nodes = rolling.restart_one_by_one(
        lambda: look(node(0, "primary"), looks.pop(0)), restarted.append, said.append
    )
    next(nodes)
    assert len(looks) == 2
    next(nodes)
    assert [each.name for each in restarted] == ["7001", "7000"]
    assert said == ["waiting for 7001"]


def test_timeout_names_replicas_that_never_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rolling, "HEALTHY_TIMEOUT_S", 0)
    with pytest.raises(SupervisorError, match="timed out after 0 s waiting for 7001"):
        rolling.wait_until_healthy(lambda: look(node(1, "replica", "down")), print)
