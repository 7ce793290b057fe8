"""A switchover that starts before a newly elected coordinator has a report from every host."""

import attrs
import pytest
from unit.cluster.plans import ALL_RUN_IDS, HOST_ID, incarnation_of, planned_cluster_map, run_id

from pycluster.cluster.controller.incarnation_table import IncarnationTable
from pycluster.cluster.controller.quorum_probe import QuorumProbe
from pycluster.cluster.controller.switchover import (
    CANDIDATE_WAIT_MS,
    SWITCHOVER_TIMEOUT_MS,
    Switchover,
    SwitchoverOutcome,
)
from pycluster.cluster.messages.incarnations import IncarnationReport, NodeDirective, ReplicationState
from pycluster.cluster.messages.peers import HostReport

REMOTE_HOST = "f" * 40
PRIMARY, REPLICA = incarnation_of(0), incarnation_of(1)


class NewCoordinator:
    """Has a report from the primary's host, but none from the host of the in-sync replica."""

    def __init__(self) -> None:
        cluster_map = planned_cluster_map(2, 1)
        primary, replica = cluster_map.members
        self.members = (primary, attrs.evolve(replica, host_id=REMOTE_HOST))
        self.shard = attrs.evolve(
            cluster_map.shards[0], primary_run_id=run_id(0), in_sync_set=(REPLICA,), is_new=False
        )
        self.incarnations = IncarnationTable()
        report = IncarnationReport(
            incarnation=PRIMARY, is_connected=True, data=ReplicationState(up_to_date_replicas=ALL_RUN_IDS)
        )
        self.incarnations.handle_report(HOST_ID, HostReport(seq=1, incarnations=(report,), exited=()))
        self.switchover = Switchover(old_primary=PRIMARY, target=None, deadline_ms=SWITCHOVER_TIMEOUT_MS)

    def decide(self, now_ms):
        decision = self.switchover.decide(
            self.shard, self.members, self.incarnations, QuorumProbe(), now_ms=now_ms
        )
        return self.switchover.outcome, decision.directives


def test_switchover_waits_for_the_first_report_from_the_host_of_an_in_sync_replica():
    coordinator = NewCoordinator()
    assert coordinator.decide(0) == (None, ())
    state = ReplicationState(upstream_run_id=run_id(0))
    report = IncarnationReport(incarnation=REPLICA, is_connected=True, data=state)
    coordinator.incarnations.handle_report(REMOTE_HOST, HostReport(seq=1, incarnations=(report,), exited=()))
    pause = NodeDirective(incarnation=PRIMARY, pause_version=coordinator.shard.entry_version)
    assert coordinator.decide(10) == (None, (pause,))


def test_wait_for_the_first_report_is_bounded():
    coordinator = NewCoordinator()
    assert coordinator.decide(CANDIDATE_WAIT_MS - 1) == (None, ())
    assert coordinator.decide(CANDIDATE_WAIT_MS) == (SwitchoverOutcome.NO_REPLICA, ())


@pytest.mark.parametrize("cause", ["host unreachable", "replica exited"])
def test_switchover_fails_immediately_if_the_replica_is_known_to_be_down(cause):
    coordinator = NewCoordinator()
    if cause == "host unreachable":
        coordinator.incarnations.unreachable = frozenset({REMOTE_HOST})
    else:
        report = HostReport(seq=1, incarnations=(), exited=(REPLICA,))
        coordinator.incarnations.handle_report(REMOTE_HOST, report)
    assert coordinator.decide(0) == (SwitchoverOutcome.NO_REPLICA, ())


def test_switchover_prefers_a_remote_replica_to_one_that_has_caught_up_on_the_same_host():
    cluster_map = planned_cluster_map(3, 2)
    primary, local, remote = cluster_map.members
    members = (primary, local, attrs.evolve(remote, host_id=REMOTE_HOST))
    replicas = (REPLICA, incarnation_of(2))
    shard = attrs.evolve(cluster_map.shards[0], primary_run_id=run_id(0), in_sync_set=replicas, is_new=False)
    version, incarnations = shard.entry_version, IncarnationTable()
    switchover = Switchover(old_primary=PRIMARY, target=None, deadline_ms=SWITCHOVER_TIMEOUT_MS)

    def report(host_id, seq, states):
        reports = tuple(
            IncarnationReport(incarnation=each, is_connected=True, data=data) for each, data in states.items()
        )
        incarnations.handle_report(host_id, HostReport(seq=seq, incarnations=reports, exited=()))

    following = ReplicationState(upstream_run_id=run_id(0))
    caught_up = attrs.evolve(following, fence_version=version)
    report(
        HOST_ID,
        1,
        {
            PRIMARY: ReplicationState(up_to_date_replicas=ALL_RUN_IDS, pause_version=version),
            REPLICA: caught_up,
        },
    )
    report(REMOTE_HOST, 1, {replicas[1]: following})
    assert switchover.decide(shard, members, incarnations, QuorumProbe(), now_ms=0).change is None
    report(REMOTE_HOST, 2, {replicas[1]: caught_up})
    change = switchover.decide(shard, members, incarnations, QuorumProbe(), now_ms=1).change
    assert change is not None
    assert (change.incarnation, change.in_sync_set) == (replicas[1], (PRIMARY, REPLICA))
