"""Order of node restarts, and what each restart waits for."""

from pathlib import Path
from types import SimpleNamespace
from typing import Any, cast

import attrs
import pytest
from unit.cluster.plans import node_id
from unit.supervisor.test_wholeness import CLUSTER_MAP, LOOK, node

from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.provisioning.up_options import UpOptions
from pycluster.supervisor.report.redundancy import ClusterState
from pycluster.supervisor.supervision import restarts
from pycluster.supervisor.supervision.children import Child
from pycluster.supervisor.supervision.process_tree import ProcessTree
from pycluster.supervisor.supervision.restarts import NodeRestarter

PLANS = [
    attrs.evolve(plan, node_id=node_id(index))
    for index, plan in enumerate(UpOptions(nodes=2, replicas=1, port=7000).new_config().nodes)
]
LOCAL = tuple(attrs.evolve(member, host_id=CLUSTER_MAP.hosts[0].host_id) for member in CLUSTER_MAP.members)
LONE = attrs.evolve(CLUSTER_MAP, members=LOCAL, shards=(attrs.evolve(CLUSTER_MAP.shards[0], in_sync_set=()),))


class Tree:
    """A fake process tree that records each restarted node and whether it had no replica to promote."""

    def __init__(self) -> None:
        self.nodes = [Child(name=plan.name, plan=plan) for plan in PLANS]
        self.config = SimpleNamespace(node=lambda name: next(plan for plan in PLANS if plan.name == name))
        self.restarted: list[tuple[str, bool]] = []
        self.refuses = False

    async def restart(self, node: Child, *, has_no_replica: bool, is_forced: bool) -> None:
        if self.refuses:
            raise StartError("its disk is full")
        self.restarted.append((node.name, has_no_replica))


@pytest.fixture
def polled_states(monkeypatch: pytest.MonkeyPatch) -> list[ClusterState]:
    """The cluster states that successive polls return. The last one repeats."""
    found: list[ClusterState] = []

    def look_around(*_where: object) -> ClusterState:
        if not found:
            raise SupervisorError("no node responds")
        return found.pop(0) if len(found) > 1 else found[0]

    monkeypatch.setattr(restarts, "collect_cluster_state", look_around)
    return found


def _look(**changes: Any) -> ClusterState:
    nodes = (node(0, "primary"), attrs.evolve(node(1, "replica", "up"), **changes))
    return attrs.evolve(LOOK, report=attrs.evolve(LOOK.report, nodes=nodes))


def _restarts(tree: Tree) -> NodeRestarter:
    return NodeRestarter(ClusterDirectory(Path("/nowhere")), cast(ProcessTree, tree))


async def test_replicas_restart_first_and_failure_skips_remaining_nodes(
    polled_states: list[ClusterState],
) -> None:
    polled_states.append(_look())
    tree = Tree()
    assert await _restarts(tree).restart_each(PLANS) == []
    assert tree.restarted == [("7001", False), ("7000", False)]
    tree.refuses = True
    assert await _restarts(tree).restart_each(PLANS) == ["its disk is full"]


async def test_restart_waits_for_syncing_replica_but_times_out_on_disconnected_one(
    polled_states: list[ClusterState], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restarts, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(restarts, "STALL_TIMEOUT_MS", 1)
    syncs = attrs.evolve(_look(link="sync"), cluster_map=LONE)
    polled_states += [syncs, syncs, _look()]
    tree = Tree()
    assert await _restarts(tree).restart("7000") == ""
    assert len(polled_states) == 1
    polled_states[:] = [attrs.evolve(_look(link="down"), cluster_map=LONE)]
    await _restarts(tree).restart("7000")
    polled_states.clear()
    await _restarts(tree).restart("7000")
    assert tree.restarted == [("7000", False), ("7000", True), ("7000", True)]


async def test_forced_restart_skips_save_but_waits_for_syncing_replica(
    polled_states: list[ClusterState], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restarts, "POLL_INTERVAL_S", 0)
    syncs = attrs.evolve(_look(link="sync"), cluster_map=LONE)
    polled_states += [syncs, syncs, _look()]
    tree = Tree()
    await _restarts(tree).restart("7000", is_forced=True)
    assert len(polled_states) == 1
    monkeypatch.setattr(restarts, "FORCED_TIMEOUT_MS", 0)
    polled_states[:] = [syncs]
    await _restarts(tree).restart("7000", is_forced=True)
    assert tree.restarted == [("7000", False), ("7000", False)]


async def test_replica_restart_completes_when_it_is_in_sync(
    polled_states: list[ClusterState], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(restarts, "POLL_INTERVAL_S", 0)
    monkeypatch.setattr(restarts, "STALL_TIMEOUT_MS", 1)
    polled_states += [_look(), _look(link="sync"), _look(link="sync"), _look()]
    assert await _restarts(Tree()).restart("7001") == ""
    assert len(polled_states) == 1
    polled_states[:] = [_look(), _look(link="down")]
    assert "7001 has not finished syncing" in await _restarts(Tree()).restart("7001")
