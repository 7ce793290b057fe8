"""Order of node restarts, and what each restart waits for."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import attrs
import pytest
from unit.cluster.plans import node_id
from unit.supervisor.monitoring.test_redundancy import CLUSTER_MAP, STATE, node

from pycluster.cluster.consensus.leases import LEASE_DURATION_MS
from pycluster.runtime import clock
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.monitoring import convergence
from pycluster.supervisor.monitoring.report.redundancy import ClusterState
from pycluster.supervisor.runner import restarts
from pycluster.supervisor.runner.children import Child
from pycluster.supervisor.runner.process_tree import ProcessTree
from pycluster.supervisor.runner.restarts import NodeRestarter

PLANS = [
    attrs.evolve(plan, node_id=node_id(index))
    for index, plan in enumerate(UpOptions(nodes=2, replicas=1, port=7000).new_config().nodes)
]
LOCAL_MEMBERS = tuple(
    attrs.evolve(member, host_id=CLUSTER_MAP.hosts[0].host_id) for member in CLUSTER_MAP.members
)
NO_IN_SYNC_REPLICA = attrs.evolve(
    CLUSTER_MAP, members=LOCAL_MEMBERS, shards=(attrs.evolve(CLUSTER_MAP.shards[0], in_sync_set=()),)
)


class FakeTree:
    """A fake process tree that records each restarted node and whether the restart was forced."""

    directory = ClusterDirectory(Path("/nowhere"))

    def __init__(self) -> None:
        self.nodes = [Child(name=plan.name, plan=plan) for plan in PLANS]
        self.config = SimpleNamespace(
            find_node=lambda name: next(plan for plan in PLANS if plan.name == name)
        )
        self.restarted: list[tuple[str, bool]] = []
        self.fails = False

    async def restart(self, node: Child, *, is_forced: bool) -> None:
        if self.fails:
            raise StartError("its disk is full")
        self.restarted.append((node.name, is_forced))


@pytest.fixture
def polled_states(monkeypatch: pytest.MonkeyPatch) -> list[ClusterState]:
    """The cluster states that successive polls return. The last one repeats."""
    states: list[ClusterState] = []

    def collect_state(*_where: object) -> ClusterState:
        if not states:
            raise SupervisorError("no node responds")
        return states.pop(0) if len(states) > 1 else states[0]

    monkeypatch.setattr(restarts, "collect_cluster_state", collect_state)
    return states


def _state(**changes: Any) -> ClusterState:
    nodes = (node(0, "primary"), attrs.evolve(node(1, "replica", "up"), **changes))
    return attrs.evolve(STATE, report=attrs.evolve(STATE.report, nodes=nodes))


def _restarter(tree: FakeTree) -> NodeRestarter:
    return NodeRestarter(cast(ProcessTree, tree))


async def test_replicas_restart_first_and_failure_skips_remaining_nodes(
    polled_states: list[ClusterState],
) -> None:
    polled_states.append(_state())
    tree = FakeTree()
    assert await _restarter(tree).restart_each(PLANS) == []
    assert tree.restarted == [("7001", False), ("7000", False)]
    tree.fails = True
    assert await _restarter(tree).restart_each(PLANS) == ["its disk is full"]


async def test_restart_waits_for_syncing_replica_but_times_out_on_disconnected_one(
    polled_states: list[ClusterState], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restarts, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(restarts, "STALL_TIMEOUT_MS", 1)
    syncing = attrs.evolve(_state(link="sync"), cluster_map=NO_IN_SYNC_REPLICA)
    polled_states += [syncing, syncing, _state()]
    tree = FakeTree()
    assert await _restarter(tree).restart("7000") == ""
    assert len(polled_states) == 1
    polled_states[:] = [attrs.evolve(_state(link="down"), cluster_map=NO_IN_SYNC_REPLICA)]
    await _restarter(tree).restart("7000")
    polled_states.clear()
    await _restarter(tree).restart("7000")
    assert tree.restarted == [("7000", False)] * 3


async def test_step_of_a_rolling_restart_needs_a_lease_that_is_renewed_after_it_began(
    polled_states: list[ClusterState], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restarts, "QUORUM_TIMEOUT_S", 0)
    polled_states.append(_state())
    tree, last_lease_ms = FakeTree(), clock.boottime_ms() + LEASE_DURATION_MS
    monkeypatch.setattr(convergence, "read_page", lambda _path: (last_lease_ms, ""))
    with pytest.raises(StartError, match="7000 was not restarted, because the cluster has lost its quorum"):
        await _restarter(tree).restart("7000", needs_quorum=True)
    assert not tree.restarted
    monkeypatch.setattr(convergence, "read_page", lambda _path: (clock.boottime_ms() + 2_000, ""))
    await _restarter(tree).restart("7000", needs_quorum=True)
    assert tree.restarted == [("7000", False)]


async def test_forced_restart_skips_save_but_waits_for_syncing_replica(
    polled_states: list[ClusterState], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restarts, "POLL_INTERVAL_S", 0)
    syncing = attrs.evolve(_state(link="sync"), cluster_map=NO_IN_SYNC_REPLICA)
    polled_states += [syncing, syncing, _state()]
    tree = FakeTree()
    await _restarter(tree).restart("7000", is_forced=True)
    assert len(polled_states) == 1
    monkeypatch.setattr(restarts, "FORCED_TIMEOUT_MS", 0)
    polled_states[:] = [syncing]
    await _restarter(tree).restart("7000", is_forced=True)
    assert tree.restarted == [("7000", True)] * 2


async def test_replica_restart_completes_when_it_is_in_sync(
    polled_states: list[ClusterState], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restarts, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(restarts, "STALL_TIMEOUT_MS", 1)
    polled_states += [_state(), _state(link="sync"), _state(link="sync"), _state()]
    assert await _restarter(FakeTree()).restart("7001") == ""
    assert len(polled_states) == 1
    polled_states[:] = [_state(), _state(link="down")]
    assert "7001 has not finished syncing" in await _restarter(FakeTree()).restart("7001")
