"""How the `maxmemory` that a node reports reaches the cluster map, and how placement uses it."""

from collections.abc import Mapping

import attrs
import pytest
from support.layouts import GIB, host_nodes, new_layout, with_lost_host, with_spares
from unit.cluster.plans import HOST_ID, incarnation_of, node_id, planned_cluster_map

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.controller.limit_recorder import SETTLE_MS
from pycluster.cluster.map.changes import AddHost, Change, apply_changes
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.map.memory_limits import SetMemoryLimits
from pycluster.cluster.map.setting_changes import ChangeSettings
from pycluster.cluster.messages.incarnations import IncarnationReport
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.placement.assessment import missing_replicas
from pycluster.cluster.placement.layout import Layout
from pycluster.cluster.placement.preview import preview_plan
from pycluster.cluster.rules import FailoverRules
from pycluster.node.process.memory_report import memory_report

OTHER = "b" * 40


class Cluster:
    """A controller for one shard of two nodes, and a second host without nodes."""

    def __init__(self) -> None:
        self.controller = Controller(FailoverRules(node_timeout_ms=1_000))
        self.cluster_map, self._seq = planned_cluster_map(2), 0
        self.commit(AddHost(host=HostRecord(host_id=OTHER)))

    def commit(self, *changes: Change) -> None:
        self.cluster_map, rejected = apply_changes(self.cluster_map, changes)
        assert not rejected
        self.controller.handle_cluster_map(self.cluster_map)

    def report(self, limits: Mapping[int, int] | None, host_id: str = HOST_ID) -> None:
        """Report the limits of the running nodes by their index. None stands for release 0.5.0."""
        self._seq += 1
        running = (
            IncarnationReport(incarnation=incarnation_of(each), is_connected=True) for each in limits or ()
        )
        by_id = None if limits is None else {node_id(index): limit for index, limit in limits.items()}
        report = HostReport(seq=self._seq, incarnations=tuple(running), exited=(), limits=by_id)
        self.controller.handle_report(host_id, report)

    def recorded(self, now_ms: int = 0) -> list[int]:
        changes, _directives = self.controller.reconcile(now_ms=now_ms)
        self.commit(*(each for each in changes if isinstance(each, SetMemoryLimits)))
        return [member.maxmemory_bytes for member in self.cluster_map.members]


@pytest.fixture
def cluster() -> Cluster:
    cluster = Cluster()
    cluster.report({0: 300, 1: 200})
    cluster.report({}, OTHER)
    assert cluster.recorded() == [300, 200]
    return cluster


def test_node_that_is_down_keeps_its_limit(cluster: Cluster) -> None:
    cluster.report({0: 400})
    assert cluster.recorded() == [400, 200]


def test_limits_wait_for_the_first_report_of_every_host() -> None:
    cluster = Cluster()
    cluster.report({0: 300, 1: 200})
    assert cluster.recorded() == [0, 0]


@pytest.mark.parametrize("name", ["maxmemory", "port 0 maxmemory"])
def test_cluster_wide_limit_is_not_undone_by_a_host_that_applies_it_late(cluster: Cluster, name: str) -> None:
    cluster.commit(ChangeSettings(since=0, given={name: "900"}))
    cluster.report({0: 900, 1: 200})
    assert cluster.recorded() == [0, 0]
    cluster.report({0: 900, 1: 900})
    assert cluster.recorded(SETTLE_MS - 1) == [0, 0]
    assert cluster.recorded(2 * SETTLE_MS) == [900, 900]


def test_lasting_deviation_from_a_cluster_wide_limit_is_recorded(cluster: Cluster) -> None:
    cluster.commit(ChangeSettings(since=0, given={"maxmemory": "900"}))
    cluster.report({0: 900, 1: 200})
    assert cluster.recorded() == [0, 0]
    assert cluster.recorded(SETTLE_MS) == [900, 200]


def test_limit_of_another_port_leaves_the_records_alone(cluster: Cluster) -> None:
    cluster.commit(ChangeSettings(since=0, given={"port 6379 maxmemory": "900"}))
    assert cluster.recorded() == [300, 200]


def test_capacity_of_a_node_does_not_depend_on_its_shard() -> None:
    alone = {"maxmemory": "60", "repl_backlog_size": "10"}
    limited = {"maxmemory": "20", "maxmemory_configured": "60", "repl_backlog_size": "5"}
    assert [memory_report(info, 0, 10).capacity_bytes for info in (alone, limited)] == [50, 50]


def full_shard(*spare_sizes: float, evicts: bool = True, has_limit: bool = True) -> Layout:
    """Return a full shard on hosts 0 and 1, and a spare of each size, in GiB, on a host of its own."""
    layout = new_layout([host_nodes(0, 1) + host_nodes(1, 1)], copies=2, fill=1.0)
    layout = attrs.evolve(layout, shards=(attrs.evolve(layout.shards[0], evicts_any_key=evicts),))
    spares = [host_nodes(host, 1, size=int(size * GIB))[0] for host, size in enumerate(spare_sizes, 2)]
    return with_spares(layout, [attrs.evolve(each, has_limit=has_limit) for each in spares])


def hosts_after_plan(layout: Layout) -> list[str]:
    return [node.host_id for node in preview_plan(layout).result.shards_by_id["s0"].running_nodes]


def test_full_cache_replaces_a_lost_replica_with_a_smaller_node() -> None:
    layout = with_lost_host(full_shard(0.7), "1")
    assert (hosts_after_plan(layout), preview_plan(layout).obstacle) == (["0", "2"], "")


def test_full_cache_prefers_a_replica_that_needs_no_eviction() -> None:
    assert hosts_after_plan(with_lost_host(full_shard(0.95, 3), "1")) == ["0", "3"]


@pytest.mark.parametrize(
    "layout",
    [full_shard(0.7, evicts=False), full_shard(0.7, has_limit=False), full_shard(0.4)],
    ids=["cannot evict", "limit is not enforced", "would lose most keys"],
)
def test_replica_that_does_not_fit_is_refused_with_advice(layout: Layout) -> None:
    layout = with_lost_host(layout, "1")
    assert hosts_after_plan(layout) == ["0"]
    assert "raise the memory limits" in missing_replicas(preview_plan(layout).result)


def test_drain_does_not_shrink_a_full_cache() -> None:
    assert hosts_after_plan(full_shard(0.7).with_leaving_hosts(["1"])) == ["0", "1"]
