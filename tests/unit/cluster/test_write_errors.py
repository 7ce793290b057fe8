"""A primary that rejects writes switches over, but only to a replica that accepts them."""

import attrs
import pytest
from unit.cluster.plans import HOST_ID, incarnation_of, planned_cluster_map

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.controller.write_errors import SWITCHOVER_COOLDOWN_MS, WRITE_ERROR_GRACE_MS
from pycluster.cluster.map.changes import ProbeQuorum, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap, Incarnation
from pycluster.cluster.messages.incarnations import IncarnationReport, NodeDirective, ReplicationState
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.rules import FailoverRules

WRITE_ERROR = "it cannot write its append-only file"


def served_shard() -> ClusterMap:
    cluster_map = planned_cluster_map(2, 1)
    (shard,) = cluster_map.shards
    shard = attrs.evolve(
        shard, primary_run_id=incarnation_of(0).run_id, is_new=False, in_sync_set=(incarnation_of(1),)
    )
    return attrs.evolve(cluster_map, shards=(shard,))


def starts_switchover(
    controller: Controller, seq: int, *, now_ms: int, primary: str, replica: str, **replica_state
) -> bool:
    """Report these write errors for both nodes; return whether the primary is told to pause."""
    (primary_incarnation, replica_incarnation) = incarnation_of(0), incarnation_of(1)
    reports = (
        IncarnationReport(
            incarnation=primary_incarnation,
            is_connected=True,
            data=ReplicationState(up_to_date_replicas=(replica_incarnation.run_id,), write_error=primary),
        ),
        IncarnationReport(
            incarnation=replica_incarnation,
            is_connected=True,
            data=ReplicationState(
                upstream_run_id=primary_incarnation.run_id, write_error=replica, **replica_state
            ),
        ),
    )
    controller.handle_report(
        HOST_ID, HostReport(seq=seq, incarnations=reports, exited=(), ack_replicas=0, fsync_always=False)
    )
    return bool(paused_nodes(controller, now_ms=now_ms))


def paused_nodes(controller: Controller, *, now_ms: int) -> list[Incarnation]:
    """Reconcile, committing a probe at once. Return the nodes that are directed to pause."""
    changes, directives = controller.reconcile(now_ms=now_ms)
    if ProbeQuorum() in changes:
        assert controller._cluster_map is not None
        controller.handle_cluster_map(apply_changes(controller._cluster_map, [ProbeQuorum()])[0])
        _changes, directives = controller.reconcile(now_ms=now_ms)
    return [each.incarnation for each in directives if isinstance(each, NodeDirective) and each.pause_version]


@pytest.fixture
def controller() -> Controller:
    controller = Controller(FailoverRules(ack_replicas=0, node_timeout_ms=2_000))
    controller.handle_cluster_map(served_shard())
    return controller


def test_write_error_switchover_waits_for_replica_error_reports(controller):
    assert not starts_switchover(controller, 1, now_ms=0, primary=WRITE_ERROR, replica="")
    assert controller.next_deadline_ms() == WRITE_ERROR_GRACE_MS
    assert paused_nodes(controller, now_ms=WRITE_ERROR_GRACE_MS) == [incarnation_of(0)]


@pytest.mark.parametrize(
    "state",
    [
        {"primary": "", "replica": ""},
        {"primary": "", "replica": WRITE_ERROR},
        {"primary": WRITE_ERROR, "replica": WRITE_ERROR},
        {"primary": WRITE_ERROR, "replica": "", "no_failover": True},
    ],
    ids=["no errors", "replica has an error", "both have errors", "replica has no-failover"],
)
def test_write_error_switchover_requires_a_healthy_eligible_replica(controller, state):
    assert not starts_switchover(controller, 1, now_ms=0, **state)
    assert not starts_switchover(controller, 2, now_ms=WRITE_ERROR_GRACE_MS, **state)


def test_cooldown_prevents_repeated_switchovers_when_all_disks_fill_up(controller):
    starts_switchover(controller, 1, now_ms=0, primary=WRITE_ERROR, replica="")
    assert starts_switchover(controller, 2, now_ms=WRITE_ERROR_GRACE_MS, primary=WRITE_ERROR, replica="")
    # The target replica fails too, so the old primary is reinstated, still with its full disk.
    (shard_controller,) = controller._shard_controllers.values()
    shard_controller.switchover = None
    assert not starts_switchover(
        controller, 3, now_ms=2 * WRITE_ERROR_GRACE_MS, primary=WRITE_ERROR, replica=WRITE_ERROR
    )
    assert not starts_switchover(
        controller, 4, now_ms=3 * WRITE_ERROR_GRACE_MS, primary=WRITE_ERROR, replica=""
    )
    assert not starts_switchover(
        controller, 5, now_ms=5 * WRITE_ERROR_GRACE_MS, primary=WRITE_ERROR, replica=""
    )
    assert starts_switchover(
        controller, 6, now_ms=WRITE_ERROR_GRACE_MS + SWITCHOVER_COOLDOWN_MS, primary=WRITE_ERROR, replica=""
    )
