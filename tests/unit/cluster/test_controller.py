"""Failover of shards whose hosts use different consistency settings from the coordinator."""

import attrs
import pytest
from unit.cluster.plans import HOST_ID, incarnation_of, planned_cluster_map

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.map.changes import PromotePrimary
from pycluster.cluster.messages.incarnations import IncarnationReport, ReplicationState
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
