"""How `status` reports remote nodes that only the bus knows, and the resulting cluster state."""

import attrs
from unit.cluster.plans import node_id, planned_cluster_map

from pycluster.cluster.controller.node_health import LocalNodeState
from pycluster.cluster.controller.view_builder import build_view
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import Health, NodeRecord
from pycluster.supervisor.monitoring.report.report import (
    CUT_OFF,
    SERVING,
    STOPPED,
    ClusterReport,
    NodeReport,
    ProcessReport,
    UnavailableShardReport,
)
from pycluster.supervisor.monitoring.report_builder import with_remote_nodes


def _node(index: int, role: str, primary: str | None, plain_port: int) -> NodeReport:
    return NodeReport(
        name=str(7000 + index),
        node_id=node_id(index),
        host="127.0.0.1",
        port=7000 + index,
        role=role,
        primary=primary,
        slots=() if plain_port else ((0, 16383),),
        pid=1,
        state=SERVING,
        restarts=0,
        cpu_percent=None,
        memory_bytes=None,
        uptime_s=None,
        plain_port=plain_port,
    )


HOST = ClusterReport(
    cluster_id="c" * 40,
    directory="",
    host="127.0.0.1",
    port=7000,
    supervisor_pid=1,
    bus=ProcessReport(pid=1, state=SERVING),
    # The plain-port replica reports only its primary's port, and a local node has the same port.
    nodes=(_node(0, "primary", None, 0), _node(3, "replica", "7000", 6379)),
)
WITNESS = attrs.evolve(HOST, nodes=(), supervisor_pid=None)


def _records(*failed: int) -> tuple[NodeRecord, ...]:
    """Return the bus's view: nodes 0 and 2 own all slots, and nodes 1 and 3 serve a plain port."""
    cluster_map = planned_cluster_map(4, 1)
    sharded, plain = cluster_map.shards
    cluster_map = attrs.evolve(
        cluster_map,
        shards=(
            attrs.evolve(sharded, slots=(SlotRange(0, 16383),)),
            attrs.evolve(plain, slots=(), plain_port=6379),
        ),
        members=tuple(attrs.evolve(member, host="10.0.0.1") for member in cluster_map.members),
    )
    node_states = {
        node_id(index): LocalNodeState(
            node_id=node_id(index), health=Health.FAIL if index in failed else Health.ONLINE
        )
        for index in range(4)
    }
    return build_view(cluster_map, node_states, version=1).nodes


def test_plain_port_replica_shows_address_of_remote_primary() -> None:
    assert HOST.state == "degraded"
    report = with_remote_nodes(HOST, _records())
    assert report.nodes[1].primary == "10.0.0.1:7001"
    assert [(node.name, node.role, node.slot_text) for node in report.elsewhere] == [
        ("10.0.0.1:7001", "primary", "port 6379"),
        ("10.0.0.1:7002", "replica", ""),
    ]
    assert report.state == "ok"


def test_failed_remote_plain_port_node_degrades_the_cluster() -> None:
    report = with_remote_nodes(HOST, _records(1))
    assert (report.elsewhere[0].state, report.state) == ("failed", "degraded")


def test_host_without_processes_is_down() -> None:
    stopped = tuple(attrs.evolve(node, pid=None, state=STOPPED) for node in HOST.nodes)
    assert with_remote_nodes(attrs.evolve(HOST, nodes=stopped), ()).state == "down"


def test_witness_reports_remote_node_states() -> None:
    states = [with_remote_nodes(WITNESS, _records(*failed)).state for failed in ((), (2,), (0, 1, 2, 3))]
    assert states == ["ok", "degraded", "down"]


def test_partitioned_witness_is_down_regardless_of_last_view() -> None:
    partitioned = attrs.evolve(WITNESS, bus=ProcessReport(pid=1, state=CUT_OFF))
    assert with_remote_nodes(partitioned, _records()).state == "down"


def test_blocked_writes_and_stalled_replication_degrade_the_cluster() -> None:
    report = with_remote_nodes(HOST, _records())
    blocked = attrs.evolve(report, waits=(UnavailableShardReport(slots="0-16383", waits_for="replicas"),))
    stalled = attrs.evolve(report, replication_stalls=("slots 0-16383: blocked",))
    assert (blocked.state, stalled.state) == ("degraded", "degraded")
    assert ClusterReport.from_plain(stalled.to_plain()) == stalled
