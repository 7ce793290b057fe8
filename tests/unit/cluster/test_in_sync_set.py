"""Which replicas acknowledge writes when a shard has replicas both on its primary's host and on other
hosts.
"""

import attrs
from unit.cluster.plans import ALL_RUN_IDS, HOST_ID, incarnation_of, planned_cluster_map, run_id

from pycluster.cluster.controller.in_sync_set import InSyncSetTracker
from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.map.changes import ChangeInSyncSet, PromotePrimary
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord, Incarnation, ShardRecord
from pycluster.cluster.messages.incarnations import IncarnationReport, NodeDirective, ReplicationState
from pycluster.cluster.messages.peers import HostReport
from pycluster.supervisor.diagnostics.hosts import single_host_ack_warnings

REMOTE_HOST = "f" * 40


def two_host_map(*in_sync_set: Incarnation) -> ClusterMap:
    """Return a map with node 0 (the primary) and node 1 on one host, and node 2 on another."""
    cluster_map = planned_cluster_map(3, 2)
    primary, colocated, remote = cluster_map.members
    (shard,) = cluster_map.shards
    return attrs.evolve(
        cluster_map,
        hosts=(*cluster_map.hosts, HostRecord(host_id=REMOTE_HOST)),
        members=(primary, colocated, attrs.evolve(remote, host_id=REMOTE_HOST)),
        shards=(attrs.evolve(shard, primary_run_id=run_id(0), in_sync_set=in_sync_set, is_new=False),),
    )


def decide(
    cluster_map: ClusterMap, ack_replicas: int, *, remote_exited: bool = False
) -> ChangeInSyncSet | PromotePrimary | NodeDirective | None:
    """Return the tracker's decision when all live replicas are up to date. If `remote_exited`, node 2 has
    exited.
    """
    (shard,), incarnations = cluster_map.shards, IncarnationTable()
    live_replicas = [incarnation_of(1)] if remote_exited else [incarnation_of(1), incarnation_of(2)]
    states = {incarnation: ReplicationState(upstream_run_id=run_id(0)) for incarnation in live_replicas}
    for host_id, nodes in (
        (HOST_ID, (incarnation_of(0), incarnation_of(1))),
        (REMOTE_HOST, (incarnation_of(2),)),
    ):
        reports = tuple(
            IncarnationReport(
                incarnation=incarnation,
                is_connected=True,
                data=states.get(incarnation, ReplicationState(up_to_date_replicas=ALL_RUN_IDS)),
            )
            for incarnation in nodes
        )
        exited = (incarnation_of(2),) if remote_exited and host_id == REMOTE_HOST else ()
        incarnations.handle_report(
            host_id, HostReport(seq=1, incarnations=() if exited else reports, exited=exited)
        )
    return InSyncSetTracker().decide(
        shard, incarnations, cluster_map, ack_replicas=ack_replicas, lag_timeout_ms=3_000, now_ms=0
    )


def test_in_sync_set_prefers_replicas_on_other_hosts() -> None:
    assert decide(two_host_map(incarnation_of(1), incarnation_of(2)), 1) == NodeDirective(
        incarnation=incarnation_of(0), proposed_in_sync_set=(run_id(2),)
    )
    assert decide(two_host_map(incarnation_of(2)), 1) is None
    assert decide(two_host_map(incarnation_of(1), incarnation_of(2)), 2) is None


def test_colocated_replica_replaces_an_exited_remote_one() -> None:
    assert decide(two_host_map(incarnation_of(2)), 1, remote_exited=True) == NodeDirective(
        incarnation=incarnation_of(0), proposed_in_sync_set=(run_id(1),)
    )


def test_eventual_mode_keeps_all_replicas_in_the_set() -> None:
    assert decide(two_host_map(incarnation_of(1), incarnation_of(2)), 0) is None


def test_status_warns_if_only_the_primary_host_acknowledges_writes() -> None:
    assert (
        single_host_ack_warnings(two_host_map(incarnation_of(2)))
        == single_host_ack_warnings(two_host_map())
        == []
    )
    (line,) = single_host_ack_warnings(two_host_map(incarnation_of(1)))
    assert line.startswith("0-16383: acknowledged writes exist only on the primary's host")


def test_last_in_sync_replica_is_removable_only_from_an_empty_shard() -> None:
    cluster_map = two_host_map(incarnation_of(2))
    (shard,), incarnations, leaving = cluster_map.shards, IncarnationTable(), incarnation_of(2).node_id
    primary = IncarnationReport(
        incarnation=incarnation_of(0),
        is_connected=True,
        data=ReplicationState(up_to_date_replicas=ALL_RUN_IDS),
    )
    incarnations.handle_report(HOST_ID, HostReport(seq=1, incarnations=(primary,), exited=()))

    def decide_for(shard: ShardRecord) -> ChangeInSyncSet | PromotePrimary | NodeDirective | None:
        return InSyncSetTracker().decide(
            shard,
            incarnations,
            cluster_map,
            ack_replicas=1,
            lag_timeout_ms=3_000,
            now_ms=0,
            leaving=leaving,
        )

    assert decide_for(shard) is None
    assert decide_for(attrs.evolve(shard, slots=(), plain_port=6379)) is None
    assert decide_for(attrs.evolve(shard, slots=())) == ChangeInSyncSet(
        shard_id=shard.shard_id, entry_version=shard.entry_version, in_sync_set=()
    )
