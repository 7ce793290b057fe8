"""The order of a rolling restart, and what it waits for."""

import attrs
import pytest
from unit.cluster.plans import incarnation_of, node_id, run_id
from unit.supervisor.monitoring.test_redundancy import STATE, node

from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.report.redundancy import ClusterState
from pycluster.supervisor.monitoring.report.report import NodeReport
from pycluster.supervisor.runner.rolling_restart import nodes as rolling


def state_of(*nodes: NodeReport) -> ClusterState:
    """Return a cluster state with the given nodes."""
    return attrs.evolve(STATE, report=attrs.evolve(STATE.report, nodes=nodes))


def test_replicas_restart_first_and_roles_are_rechecked() -> None:
    nodes = [node(0, "primary"), node(1, "replica", "up")]

    def restart(each: NodeReport) -> None:
        if each.role == "primary":
            nodes[:] = node(0, "replica", "up"), node(1, "primary")

    done = [each.name for each in rolling.restart_one_by_one(lambda: state_of(*nodes), restart, print)]
    assert done == ["7001", "7000"]


def test_next_restart_waits_until_all_replicas_are_in_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rolling, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(rolling, "NOTIFY_AFTER_S", 0)
    in_sync = node(1, "replica", "up")
    syncing, starting = attrs.evolve(in_sync, link="sync"), attrs.evolve(in_sync, state="starting")
    replica_states = [in_sync, syncing, starting, in_sync, in_sync, in_sync]
    restarted: list[NodeReport] = []
    messages: list[str] = []
    nodes = rolling.restart_one_by_one(
        lambda: state_of(node(0, "primary"), replica_states.pop(0)), restarted.append, messages.append
    )
    next(nodes)
    assert len(replica_states) == 2
    next(nodes)
    assert [each.name for each in restarted] == ["7001", "7000"]
    assert messages == ["waiting for 7001"]


def test_timeout_names_replicas_that_never_sync(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(rolling, "HEALTHY_TIMEOUT_S", 0)
    with pytest.raises(SupervisorError, match="timed out after 0 s waiting for 7001"):
        rolling.wait_until_healthy(lambda: state_of(node(1, "replica", "down")), print)


@pytest.mark.parametrize(
    ("primaries", "expected"),
    [([1, 1, 0, 1], "7000 7002 7000"), ([1, 1, 0, 0], "7000 7002 7000"), ([0, 0, 0], "7000 7002")],
    ids=["promoted", "promoted and immovable", "immovable"],
)
def test_node_promoted_after_its_restart_restarts_once_more(primaries: list[int], expected: str) -> None:
    def state_with_primary(index: int) -> ClusterState:
        shard = attrs.evolve(
            STATE.cluster_map.shards[0],
            primary_id=node_id(index),
            primary_run_id=run_id(index),
            in_sync_set=(incarnation_of(1 - index),),
        )
        state = state_of(node(0, "replica" if index else "primary", "up"), node(2, "primary"))
        return attrs.evolve(state, cluster_map=attrs.evolve(STATE.cluster_map, shards=(shard,)))

    states = map(state_with_primary, primaries)
    done = rolling.restart_one_by_one(lambda: next(states), print, print)
    assert [each.name for each in done] == expected.split()
