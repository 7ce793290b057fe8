"""The redundancy that a rolling restart waits for before it stops the next process."""

import attrs
from unit.cluster.plans import incarnation_of, node_id, planned_cluster_map, run_id

from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.supervisor.monitoring.report.redundancy import (
    ClusterState,
    unready_components,
    unreplicated_primaries,
    unsynced_peers,
)
from pycluster.supervisor.monitoring.report.report import ClusterReport, NodeReport, ProcessReport

REMOTE_HOST_ID = "f" * 40


def node(index: int, role: str, link: str | None = None) -> NodeReport:
    """Return the report of a serving node."""
    return NodeReport(
        name=f"700{index}",
        node_id=node_id(index),
        host="",
        port=7000 + index,
        role=role,
        primary=None,
        slots=(),
        pid=1,
        state="serving",
        restarts=0,
        cpu_percent=None,
        memory_bytes=None,
        uptime_s=None,
        link=link,
    )


def _state() -> ClusterState:
    """Return the state of a cluster with a local primary whose only replica is on another host."""
    cluster_map = planned_cluster_map(2, 1)
    [shard] = cluster_map.shards
    local, other = cluster_map.members
    cluster_map = attrs.evolve(
        cluster_map,
        hosts=(*cluster_map.hosts, HostRecord(host_id=REMOTE_HOST_ID, bus_host="10.0.0.2", bus_port=17000)),
        members=(local, attrs.evolve(other, host_id=REMOTE_HOST_ID, host="10.0.0.2")),
        shards=(attrs.evolve(shard, primary_run_id=run_id(0), in_sync_set=(incarnation_of(1),)),),
    )
    bus = ProcessReport(pid=1, state="serving")
    report = ClusterReport(
        cluster_id="", directory="", host="", port=0, supervisor_pid=1, bus=bus, nodes=(node(0, "primary"),)
    )
    return ClusterState(report=report, cluster_map=cluster_map, incarnations={node_id(0): run_id(0)})


STATE = _state()
assert STATE.cluster_map is not None
CLUSTER_MAP = STATE.cluster_map


def test_cluster_is_ready_when_all_replicas_are_in_sync() -> None:
    assert unready_components(STATE) == []
    assert unreplicated_primaries(STATE) == []


def test_cluster_is_not_ready_with_an_out_of_sync_remote_replica() -> None:
    shards = (attrs.evolve(CLUSTER_MAP.shards[0], in_sync_set=()),)
    state = attrs.evolve(STATE, cluster_map=attrs.evolve(CLUSTER_MAP, shards=shards))
    assert unready_components(state) == ["10.0.0.2:7001"]
    assert unreplicated_primaries(state) == ["7000"]


def test_restarted_node_is_not_ready_until_map_has_its_new_incarnation() -> None:
    assert unready_components(attrs.evolve(STATE, incarnations={node_id(0): run_id(0, 2)})) == ["7000"]


def test_fenced_host_is_listed_instead_of_its_nodes() -> None:
    hosts = (CLUSTER_MAP.hosts[0], attrs.evolve(CLUSTER_MAP.hosts[1], is_fenced=True))
    state = attrs.evolve(STATE, cluster_map=attrs.evolve(CLUSTER_MAP, hosts=hosts))
    assert unready_components(state) == ["host ffffffff at 10.0.0.2:17000"]


def test_cluster_without_coordinator_is_not_ready() -> None:
    assert unready_components(attrs.evolve(STATE, has_coordinator=False)) == ["a coordinator"]


def test_syncing_replica_is_not_ready() -> None:
    report = attrs.evolve(STATE.report, nodes=(node(0, "primary"), node(1, "replica", "sync")))
    assert unready_components(attrs.evolve(STATE, report=report)) == ["7001"]


def test_local_replica_is_not_required_while_remote_replica_is_in_sync() -> None:
    second = attrs.evolve(CLUSTER_MAP.members[0], node_id=node_id(2), port=7002)
    cluster_map = attrs.evolve(CLUSTER_MAP, members=(*CLUSTER_MAP.members, second))
    assert unready_components(attrs.evolve(STATE, cluster_map=cluster_map)) == []
    (shard,) = cluster_map.shards
    out_of_sync = attrs.evolve(cluster_map, shards=(attrs.evolve(shard, in_sync_set=()),))
    assert len(unready_components(attrs.evolve(STATE, cluster_map=out_of_sync))) == 2


def test_unsynced_peer_list_includes_only_other_shard_members() -> None:
    cluster_map = attrs.evolve(CLUSTER_MAP, shards=(attrs.evolve(CLUSTER_MAP.shards[0], in_sync_set=()),))
    state = attrs.evolve(STATE, cluster_map=cluster_map)
    assert unsynced_peers(STATE, node_id(0)) == {}
    assert unsynced_peers(state, node_id(0)) == {"10.0.0.2:7001": False}
    assert unsynced_peers(state, node_id(1)) == {}


def test_syncing_peer_is_marked_as_making_progress() -> None:
    local = tuple(
        attrs.evolve(member, host_id=CLUSTER_MAP.hosts[0].host_id) for member in CLUSTER_MAP.members
    )
    report = attrs.evolve(STATE.report, nodes=(node(0, "primary"), node(1, "replica", "sync")))
    state = attrs.evolve(STATE, report=report, cluster_map=attrs.evolve(CLUSTER_MAP, members=local))
    assert unsynced_peers(state, node_id(0)) == {"7001": True}
