"""A single host: which node is primary after starts, exits, hangs and planned changes."""

import attrs
import pytest
from unit.cluster.one_host import TIMEOUT_MS, HostHarness
from unit.cluster.plans import incarnation_of, node_id, planned_cluster_map, run_id

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.controller.node_health import HelloRefusedError
from pycluster.cluster.controller.progress import Activity
from pycluster.cluster.controller.replica_balancer import ORPHAN_TIMEOUT_MS
from pycluster.cluster.controller.replica_move import (
    MOVE_TIMEOUT_MS,
    NO_OTHER_REPLICA_ERROR,
    REPLICA_STILL_NEEDED_ERROR,
)
from pycluster.cluster.controller.switchover import SWITCHOVER_TIMEOUT_MS, SwitchoverOutcome
from pycluster.cluster.map.cluster_map import HostRecord
from pycluster.cluster.map.member_changes import AddMember, RemoveShard
from pycluster.cluster.messages.constants import COORDINATOR_CHANGED_ERROR
from pycluster.cluster.messages.incarnations import NodeDirective
from pycluster.cluster.messages.peers import LeaseRequest, PromiseQueryReply
from pycluster.cluster.rules import FailoverRules
from pycluster.cluster.slots import SlotRange


@pytest.fixture
def world():
    world = HostHarness()
    world.start_all()
    return world


def test_first_primary_of_a_new_shard_is_promoted_once_it_has_loaded():
    world = HostHarness()
    world.host.nodes.handle_hello(incarnation_of(0), 1, "", 7000, unix_ms=0)
    world.settle()
    assert world.shard().primary is None
    world.report_state(0)
    assert world.shard().primary == incarnation_of(0)


def test_replica_joins_the_in_sync_set_once_it_has_synced():
    world = HostHarness()
    world.start(0)
    world.start(3)
    assert world.shard().in_sync_set == ()
    world.report_state(3, upstream_run_id=run_id(0))
    assert world.shard().in_sync_set == (incarnation_of(3),)


def test_failover_promotes_the_replica_after_it_reports_its_offset(world):
    version = world.shard().entry_version
    world.exit_node(0, offset=12)
    assert world.shard().primary == incarnation_of(0)
    assert world.directives == [NodeDirective(incarnation=incarnation_of(3), fence_version=version)]
    world.report_state(3, fence_version=version, offset=12)
    assert world.shard().primary == incarnation_of(3)
    assert world.shard().config_epoch == world.host.cluster_map.version
    assert world.saved_state.committed_map.shard_of(node_id(0)).primary == incarnation_of(3)


def test_restarted_primary_does_not_regain_the_shard_after_a_failover(world):
    version = world.shard().entry_version
    world.exit_node(0, offset=12)
    world.report_state(3, fence_version=version)
    world.start(0, run=2, keys_count=1_000, offset=99)
    world.advance(10_000)
    assert world.shard().primary == incarnation_of(3)


def test_restarted_primary_is_promoted_if_there_is_no_replica():
    world = HostHarness()
    world.start(0)
    world.exit_node(0)
    world.advance(10_000)
    assert world.shard().primary == incarnation_of(0)
    # An empty primary would wait for the files of the replica that has not started.
    world.start(0, run=2, keys_count=1_000, offset=99)
    assert world.shard().primary == incarnation_of(0, 2)


def test_replica_that_has_not_synced_is_not_promoted():
    world = HostHarness()
    world.start(0)
    world.start(3)
    world.exit_node(0)
    world.advance(60_000)
    assert world.shard().primary_id == node_id(0)
    assert world.host.shard_wait_reasons[world.shard().shard_id] == "node-0 to start"


def test_replica_with_the_highest_offset_is_promoted(two_replicas):
    two_replicas.exit_node(0, offset=12)
    version = two_replicas.shard().entry_version
    two_replicas.report_state(2, fence_version=version, offset=7)
    two_replicas.report_state(1, fence_version=version, offset=5)
    assert two_replicas.shard().primary == incarnation_of(2)
    assert two_replicas.shard().in_sync_set == (incarnation_of(1),)


def test_eventual_mode_waits_only_briefly_for_a_late_replica(two_replicas):
    two_replicas.exit_node(0, offset=12)
    two_replicas.report_state(1, fence_version=two_replicas.shard().entry_version, offset=5)
    assert two_replicas.shard().primary == incarnation_of(0)
    two_replicas.advance(50)
    assert two_replicas.shard().primary == incarnation_of(1)
    # The late replica may be ahead of the new primary, so its history may have diverged.
    assert two_replicas.shard().in_sync_set == ()


@pytest.fixture
def two_replicas():
    world = HostHarness(cluster_map=planned_cluster_map(3, 2))
    for index in range(3):
        world.start(index)
    for index in (1, 2):
        world.report_state(index, upstream_run_id=run_id(0))
    world.advance(10_000)
    return world


def test_failover_backs_off_if_the_new_primary_dies_immediately(world):
    """A command that crashes its server must not reach all replicas within moments."""
    version = world.shard().entry_version
    world.exit_node(0, offset=12)
    world.report_state(3, fence_version=version)
    world.start(0, run=2)
    world.report_state(0, run=2, upstream_run_id=run_id(3))
    version = world.shard().entry_version
    world.exit_node(3, offset=12)
    world.report_state(0, run=2, fence_version=version, offset=1)
    world.advance(900)
    assert world.shard().primary == incarnation_of(3)
    world.advance(200)
    assert world.shard().primary == incarnation_of(0, 2)


def test_first_failover_after_a_bus_restart_has_no_backoff(world):
    restarted = HostHarness(cluster_map=world.host.cluster_map)
    for index in range(6):
        restarted.start(index, upstream_run_id=run_id(index - 3) if index > 2 else None)
    version = restarted.shard().entry_version
    restarted.exit_node(0, offset=12)
    restarted.report_state(3, fence_version=version)
    assert restarted.shard().primary == incarnation_of(3)


def test_stopped_primary_is_killed_before_its_replica_is_promoted(world):
    version = world.shard().entry_version
    responsive = {node_id(index) for index in range(6)}
    world.host.check_nodes(dict.fromkeys(responsive, Activity.PROGRESS), now_ms=world.now_ms, unix_ms=0)
    responsive.remove(node_id(0))
    for _ in range(TIMEOUT_MS // 200):
        assert world.killed == []
        world.now_ms += 200
        world.host.check_nodes(dict.fromkeys(responsive, Activity.PROGRESS), now_ms=world.now_ms, unix_ms=0)
        world.settle()
    assert world.killed == [incarnation_of(0)]
    assert world.directives == []
    world.exit_node(0, offset=12)
    world.report_state(3, fence_version=version)
    assert world.shard().primary == incarnation_of(3)


def test_replica_stays_in_sync_while_its_primary_hangs(world):
    """The replica's link is down only because the primary hangs, and the failover needs that replica."""
    responsive = {node_id(index) for index in range(1, 6)}
    world.report_state(3)
    for _ in range(2 * TIMEOUT_MS // 200):
        world.now_ms += 200
        world.host.check_nodes(dict.fromkeys(responsive, Activity.PROGRESS), now_ms=world.now_ms, unix_ms=0)
        world.settle()
    assert world.shard().in_sync_set == (incarnation_of(3),)


def test_replica_leaves_the_in_sync_set_after_a_long_disconnect(world):
    world.report_state(3)
    world.advance(2 * TIMEOUT_MS)
    assert world.shard().in_sync_set == ()


def test_acknowledged_mode_waits_for_a_replica_that_may_be_ahead():
    world = HostHarness(ack_replicas=1, cluster_map=planned_cluster_map(3, 2))
    for index in range(3):
        world.start(index)
    for index in (1, 2):
        world.report_state(index, upstream_run_id=run_id(0))
    world.confirm_in_sync_set(0)
    assert world.shard().in_sync_set == (incarnation_of(1), incarnation_of(2))
    world.advance(10_000)
    world.exit_node(0)
    version = world.shard().entry_version
    world.report_state(1, fence_version=version, offset=5)
    world.advance(60_000)
    assert world.shard().primary == incarnation_of(0)
    world.report_state(2, fence_version=version, offset=7)
    assert world.shard().primary == incarnation_of(2)
    # The other replica lacks acknowledged writes, so it is not in sync until it has caught up.
    assert world.shard().in_sync_set == ()


def test_node_with_the_highest_offset_is_promoted_after_a_full_restart(world):
    restarted = HostHarness(cluster_map=world.host.cluster_map)
    restarted.start(0, run=2, replication_id="first", offset=10, keys_count=5)
    assert restarted.shard().primary == incarnation_of(0)
    restarted.start(3, run=2, replication_id="first", offset=12, keys_count=6)
    assert restarted.shard().primary == incarnation_of(3, 2)


def test_full_restart_waits_for_a_missing_node_until_the_node_timeout(world):
    restarted = HostHarness(cluster_map=world.host.cluster_map)
    restarted.start(0, run=2, replication_id="first", offset=10, keys_count=5)
    restarted.advance(TIMEOUT_MS - 100)
    assert restarted.shard().primary == incarnation_of(0)
    restarted.advance(200)
    assert restarted.shard().primary == incarnation_of(0, 2)


def test_empty_node_is_not_promoted_if_another_node_has_data(world):
    restarted = HostHarness(cluster_map=world.host.cluster_map)
    restarted.start(0, run=2)
    restarted.start(3, run=2, replication_id="first", offset=10, keys_count=5, written_unix_ms=1)
    assert restarted.shard().primary == incarnation_of(3, 2)


def test_fsync_always_waits_for_the_old_primary_to_reload_its_files():
    world = HostHarness(fsync_always=True)
    world.start_all()
    version = world.shard().entry_version
    world.exit_node(0)
    world.report_state(3, fence_version=version, offset=10)
    assert world.shard().primary == incarnation_of(0)
    world.start(0, run=2, offset=11)
    assert world.shard().primary == incarnation_of(0, 2)


def test_switchover_loses_no_writes(world):
    version = world.shard().entry_version
    switchover = world.host.begin_switchover(world.shard().shard_id, None, now_ms=world.now_ms)
    world.settle()
    assert world.directives == [NodeDirective(incarnation=incarnation_of(0), pause_version=version)]
    world.report_state(0, pause_version=version, offset=20)
    assert world.directives[1:] == [
        NodeDirective(incarnation=incarnation_of(3), fence_version=version, until_offset=20)
    ]
    assert world.shard().primary == incarnation_of(0)
    world.report_state(3, fence_version=version, offset=20)
    assert world.shard().primary == incarnation_of(3)
    assert world.shard().in_sync_set == (incarnation_of(0),)
    assert switchover.outcome is SwitchoverOutcome.DONE


def test_timed_out_switchover_reinstates_the_old_primary(world):
    version = world.shard().entry_version
    switchover = world.host.begin_switchover(world.shard().shard_id, None, now_ms=world.now_ms)
    world.settle()
    world.report_state(0, pause_version=version, offset=20)
    world.advance(SWITCHOVER_TIMEOUT_MS)
    assert switchover.outcome is SwitchoverOutcome.TIMED_OUT
    assert world.shard().primary == incarnation_of(0)
    assert world.shard().entry_version > version


def test_second_switchover_request_joins_the_one_in_progress(world):
    shard_id = world.shard().shard_id
    first = world.host.begin_switchover(shard_id, None, now_ms=world.now_ms)
    assert world.host.begin_switchover(shard_id, node_id(3), now_ms=world.now_ms) is first


def test_primary_paused_by_a_previous_coordinator_is_resumed(world):
    version = world.shard().entry_version
    world.report_state(0, pause_version=version, offset=20)
    assert world.shard().primary == incarnation_of(0)
    assert world.shard().entry_version > version


def test_restarted_bus_remembers_the_primaries(world):
    version = world.shard().entry_version
    world.exit_node(0, offset=12)
    world.report_state(3, fence_version=version)
    restarted = HostHarness(cluster_map=world.saved_state.committed_map)
    assert restarted.shard().primary == incarnation_of(3)


def test_switchover_to_a_disconnected_replica_is_refused(world):
    version = world.shard().entry_version
    world.host.nodes.handle_link_lost(incarnation_of(3), unix_ms=0)
    world.settle()
    switchover = world.host.begin_switchover(world.shard().shard_id, node_id(3), now_ms=world.now_ms)
    assert switchover.outcome is SwitchoverOutcome.NO_REPLICA
    assert (world.shard().primary, world.shard().entry_version) == (incarnation_of(0), version)
    assert world.directives == []


def test_switchover_does_not_pause_writes_for_a_lagging_replica(world):
    world.report_state(0, up_to_date_replicas=())
    switchover = world.host.begin_switchover(world.shard().shard_id, node_id(3), now_ms=world.now_ms)
    world.advance(1_000)
    assert (switchover.outcome, world.directives) == (SwitchoverOutcome.NO_REPLICA, [])
    switchover = world.host.begin_switchover(world.shard().shard_id, node_id(3), now_ms=world.now_ms)
    world.report_state(0, up_to_date_replicas=(run_id(3),))
    assert world.directives == [
        NodeDirective(incarnation=incarnation_of(0), pause_version=world.shard().entry_version)
    ]


def test_switchover_is_not_blocked_by_another_shard_without_a_primary(world):
    world.exit_node(4)
    world.exit_node(1)
    version = world.shard().entry_version
    switchover = world.host.begin_switchover(world.shard().shard_id, node_id(3), now_ms=world.now_ms)
    world.report_state(0, pause_version=version, offset=20)
    world.report_state(3, fence_version=version, offset=20)
    assert (switchover.outcome, world.shard().primary) == (SwitchoverOutcome.DONE, incarnation_of(3))
    assert world.host.shard_wait_reasons == {world.shard(1).shard_id: "node-1, node-4 to start"}


def test_reports_from_an_exited_incarnation_are_ignored(world):
    version = world.shard().entry_version
    world.exit_node(0, offset=12)
    world.report_state(3, fence_version=version)
    cluster_map = world.host.cluster_map
    world.report_state(0, fence_version=version, offset=1_000_000)
    world.exit_node(0, offset=12)
    assert world.host.cluster_map is cluster_map


@pytest.mark.parametrize("unix_ms", [0, 4_000_000_000_000])
def test_wall_clock_jump_kills_no_node(world, unix_ms):
    cluster_map, responsive = world.host.cluster_map, {node_id(index) for index in range(6)}
    for now_unix_ms in (1_700_000_000_000, unix_ms):
        world.now_ms += 200
        world.host.check_nodes(
            dict.fromkeys(responsive, Activity.PROGRESS), now_ms=world.now_ms, unix_ms=now_unix_ms
        )
        world.settle()
    assert (world.host.cluster_map, world.killed) == (cluster_map, [])


def test_moved_replica_joins_the_in_sync_set_of_its_new_shard_after_syncing(world):
    old_shard_id, new_shard_id = world.shard(0).shard_id, world.shard(1).shard_id
    move = world.host.begin_replica_move(node_id(3), new_shard_id, now_ms=world.now_ms)
    world.settle()
    assert (move.has_moved, world.shard(3).shard_id) == (True, new_shard_id)
    assert world.shard(0).in_sync_set == ()
    assert world.shard(3).in_sync_set == (incarnation_of(4),)
    world.report_state(3, upstream_run_id=run_id(1), replication_id="second")
    assert world.shard(1).in_sync_set == (incarnation_of(3), incarnation_of(4))
    assert world.host.cluster_map.members_by_shard[old_shard_id][0].node_id == node_id(0)


def test_removed_replica_leaves_the_in_sync_set_and_the_cluster(world):
    move = world.host.begin_replica_move(node_id(3), None, now_ms=world.now_ms)
    world.settle()
    assert (move.has_moved, world.shard(0).in_sync_set) == (True, ())
    assert node_id(3) not in world.host.cluster_map.members_by_id


def test_orphaned_primary_gets_a_replica_from_a_shard_that_has_two():
    world = HostHarness(cluster_map=planned_cluster_map(6, 2))
    for index in range(6):
        world.start(index)
    for index in range(2, 6):
        world.report_state(index, upstream_run_id=run_id(index % 2))
    for index in (3, 5):
        world.exit_node(index)
    world.advance(ORPHAN_TIMEOUT_MS - 100)
    assert world.shard(2).shard_id == world.shard(0).shard_id
    # A replica that restarts in time prevents the reassignment.
    world.start(3, run=2)
    world.advance(ORPHAN_TIMEOUT_MS)
    assert world.shard(2).shard_id == world.shard(0).shard_id
    world.exit_node(3, run=2)
    world.advance(ORPHAN_TIMEOUT_MS + 100)
    assert world.shard(2).shard_id == world.shard(1).shard_id
    assert world.shard(4).shard_id == world.shard(0).shard_id


def test_shard_never_donates_its_only_replica(world):
    world.exit_node(3)
    world.advance(10 * ORPHAN_TIMEOUT_MS)
    assert world.shard(4).shard_id == world.shard(1).shard_id
    assert world.shard(0).shard_id != world.shard(1).shard_id


def test_replica_needed_for_acknowledgements_is_not_moved():
    world = HostHarness(ack_replicas=1, cluster_map=planned_cluster_map(6, 2))
    for index in range(6):
        world.start(index)
    for index in range(2, 6):
        world.report_state(index, upstream_run_id=run_id(index % 2))
    world.confirm_in_sync_set(0)
    world.confirm_in_sync_set(1)
    world.advance(10_000)
    world.directives.clear()
    move = world.host.begin_replica_move(node_id(2), world.shard(1).shard_id, now_ms=world.now_ms)
    assert move is not None
    world.settle()
    assert world.directives[0] == NodeDirective(
        incarnation=incarnation_of(0), proposed_in_sync_set=(run_id(4),)
    )
    assert not move.is_done
    world.confirm_in_sync_set(0)
    assert (move.has_moved, world.shard(0).in_sync_set) == (True, (incarnation_of(4),))
    # The last replica is still needed.
    move = world.host.begin_replica_move(node_id(4), world.shard(1).shard_id, now_ms=world.now_ms)
    assert move is not None
    world.advance(MOVE_TIMEOUT_MS)
    assert (move.problem, world.shard(0).in_sync_set) == (REPLICA_STILL_NEEDED_ERROR, (incarnation_of(4),))


def test_replica_joins_the_in_sync_set_only_with_all_acknowledged_writes():
    world = HostHarness(ack_replicas=1)
    world.start(0)
    world.start(3, upstream_run_id=run_id(0))
    assert world.shard().in_sync_set == ()
    assert world.directives[-1] == NodeDirective(
        incarnation=incarnation_of(0), proposed_in_sync_set=(run_id(3),)
    )
    world.confirm_in_sync_set(0)
    assert world.shard().in_sync_set == (incarnation_of(3),)


def test_added_node_becomes_primary_and_is_refused_after_removal(world):
    first = world.host.cluster_map.members[0]
    joined = attrs.evolve(first, node_id=node_id(6), shard_id="5" * 40, port=7006)
    with pytest.raises(HelloRefusedError):
        world.start(6)
    world.host.propose(AddMember(member=joined), now_ms=world.now_ms)
    world.settle()
    world.start(6)
    assert (world.shard(6).primary, world.shard(6).slots) == (incarnation_of(6), ())
    world.host.propose(RemoveShard(shard_id="5" * 40), now_ms=world.now_ms)
    world.settle()
    assert world.host.nodes.node_states.keys() == {node_id(index) for index in range(6)}
    with pytest.raises(HelloRefusedError):
        world.start(6)


def test_pending_requests_fail_when_the_coordinator_is_replaced():
    controller = Controller(FailoverRules(node_timeout_ms=TIMEOUT_MS))
    cluster_map = planned_cluster_map()
    controller.handle_cluster_map(cluster_map)
    first, second, _ = (shard.shard_id for shard in cluster_map.shards)
    switchover = controller.begin_switchover(first, None, now_ms=0)
    move = controller.begin_replica_move(node_id(4), first, now_ms=0)
    migration = controller.begin_migration(first, second, (SlotRange(1, 1),), now_ms=0)
    controller.abort_requests()
    assert switchover.outcome is SwitchoverOutcome.COORDINATOR_REPLACED
    assert move.problem == migration.problem == COORDINATOR_CHANGED_ERROR


def test_coordinator_tracks_hosts_with_an_outdated_cluster_map():
    other = HostRecord(host_id="b" * 40, bus_host="10.0.0.2", bus_port=17000)
    cluster_map = planned_cluster_map()
    world = HostHarness(cluster_map=attrs.evolve(cluster_map, hosts=(*cluster_map.hosts, other)))
    host = world.host
    host.handle_message(other.host_id, PromiseQueryReply(), now_ms=0)
    world.settle()
    assert host.is_coordinator
    assert host.outdated_hosts == (other,)
    host.handle_message(other.host_id, LeaseRequest(round=1, version=host.cluster_map.version), now_ms=0)
    assert not host.outdated_hosts


def test_replica_can_be_moved_while_it_is_down(world):
    world.exit_node(3)
    move = world.host.begin_replica_move(node_id(3), world.shard(1).shard_id, now_ms=world.now_ms)
    world.advance(1_000)
    assert move.has_moved
    assert world.shard(3) == world.shard(1)


def test_last_in_sync_replica_is_not_removed_while_another_is_syncing():
    world = HostHarness(cluster_map=planned_cluster_map(3, 2))
    for index in range(3):
        world.start(index)
    world.report_state(1, upstream_run_id=run_id(0))
    move = world.host.begin_replica_move(node_id(1), None, now_ms=world.now_ms)
    world.advance(MOVE_TIMEOUT_MS)
    assert move is not None
    assert (move.problem, world.shard().in_sync_set) == (NO_OTHER_REPLICA_ERROR, (incarnation_of(1),))
    world.report_state(2, upstream_run_id=run_id(0))
    move = world.host.begin_replica_move(node_id(1), None, now_ms=world.now_ms)
    world.settle()
    assert move is not None
    assert (move.has_moved, world.shard().in_sync_set) == (True, (incarnation_of(2),))
