"""The coordinator's failover decisions, and its record of them."""

import attrs
import pytest
from unit.cluster.plans import HOST_ID, incarnation_of, planned_cluster_map

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.map.changes import PromotePrimary
from pycluster.cluster.messages.incarnations import FinalPosition, IncarnationReport, ReplicationState
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.rules import FailoverRules

EVENTUAL = FailoverRules(ack_replicas=0, node_timeout_ms=2_000)
LATER_MS = 60_000


@pytest.mark.parametrize(
    ("ack_replicas", "expected_primary"),
    [(1, None), (0, incarnation_of(1)), (None, incarnation_of(1))],
    ids=["acknowledged", "eventual", "earlier version"],
)
def test_failover_uses_the_settings_of_the_failed_primarys_host(ack_replicas, expected_primary):
    cluster_map = planned_cluster_map(3, 2)
    (shard,) = cluster_map.shards
    primary_run_id = incarnation_of(0).run_id
    shard = attrs.evolve(
        shard, primary_run_id=primary_run_id, is_new=False, in_sync_set=(incarnation_of(1), incarnation_of(2))
    )
    controller = Controller(EVENTUAL)
    controller.handle_cluster_map(attrs.evolve(cluster_map, shards=(shard,)))
    data = {1: ReplicationState(fence_version=shard.entry_version, offset=5), 2: None}
    reports = tuple(
        IncarnationReport(incarnation=incarnation_of(index), is_connected=True, data=state)
        for index, state in data.items()
    )
    fsync_always = None if ack_replicas is None else False
    report = HostReport(
        seq=1,
        incarnations=reports,
        exited=(incarnation_of(0),),
        ack_replicas=ack_replicas,
        fsync_always=fsync_always,
    )
    controller.handle_report(HOST_ID, report)
    controller.reconcile(now_ms=0)
    changes, _directives = controller.reconcile(now_ms=LATER_MS)
    assert [change.incarnation for change in changes if isinstance(change, PromotePrimary)] == (
        [] if expected_primary is None else [expected_primary]
    )


def test_failover_is_recorded_if_another_replica_is_proposed_before_the_commit():
    cluster_map = planned_cluster_map(3, 2)
    (shard,) = cluster_map.shards
    replicas = (incarnation_of(1), incarnation_of(2))
    shard = attrs.evolve(shard, primary_run_id=incarnation_of(0).run_id, is_new=False, in_sync_set=replicas)
    cluster_map = attrs.evolve(cluster_map, shards=(shard,))
    controller = Controller(EVENTUAL)
    controller.handle_cluster_map(cluster_map)

    def propose(seq, offsets):
        states = (
            ReplicationState(fence_version=shard.entry_version, replication_id="a", offset=each)
            for each in offsets
        )
        reports = tuple(
            IncarnationReport(incarnation=replica, is_connected=True, data=state)
            for replica, state in zip(replicas, states, strict=True)
        )
        end = FinalPosition(incarnation=incarnation_of(0), replication_id="a", offset=6, up_to_date_offset=0)
        report = HostReport(seq=seq, incarnations=reports, exited=(end.incarnation,), final_positions=(end,))
        controller.handle_report(HOST_ID, report)
        (change,), _directives = controller.reconcile(now_ms=seq)
        return change

    first, second = propose(1, (5, 4)), propose(2, (5, 6))
    assert (first.incarnation, second.incarnation) == replicas
    assert (first.change.new_primary, second.change.new_primary) == replicas


def test_outage_that_ends_without_a_failover_does_not_count_towards_the_next_one():
    cluster_map = planned_cluster_map(2, 1)
    (shard,) = cluster_map.shards
    primary, replica = incarnation_of(0), incarnation_of(1)
    shard = attrs.evolve(shard, primary_run_id=primary.run_id, is_new=False, in_sync_set=(replica,))
    cluster_map = attrs.evolve(cluster_map, shards=(shard,))
    controller = Controller(EVENTUAL)
    controller.handle_cluster_map(cluster_map)
    for now_ms, lease_expired in enumerate((frozenset({HOST_ID}), frozenset[str]())):
        controller.handle_host_verdict(unreachable=lease_expired, lease_expired=lease_expired)
        controller.reconcile(now_ms=now_ms)

    state = ReplicationState(fence_version=shard.entry_version, replication_id="a", offset=6)
    end = FinalPosition(incarnation=primary, replication_id="a", offset=6, up_to_date_offset=0)
    reports = (IncarnationReport(incarnation=replica, is_connected=True, data=state),)
    controller.handle_report(
        HOST_ID, HostReport(seq=1, incarnations=reports, exited=(primary,), final_positions=(end,))
    )
    changes, _directives = controller.reconcile(now_ms=LATER_MS)
    promotions = [each.change for each in changes if isinstance(each, PromotePrimary)]
    assert [each and each.began_ms for each in promotions] == [LATER_MS]
