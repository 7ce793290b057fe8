"""Which node is promoted after a primary exits, given its final offset and the data of the other nodes."""

import attrs
import pytest
from unit.cluster.one_host import TIMEOUT_MS, HostHarness
from unit.cluster.plans import incarnation_of, planned_cluster_map, run_id

from pycluster.cluster.controller.switchover import SwitchoverOutcome
from pycluster.cluster.messages.incarnations import CleanShutdown
from pycluster.cluster.shard_mode import Consistency, ShardMode

LONG_MS = 60_000


def served(nodes: int = 2, **options: object) -> HostHarness:
    """Return a harness with one shard, in which node 0 is primary and all other nodes are in sync."""
    world = HostHarness(cluster_map=planned_cluster_map(nodes, nodes - 1), **options)  # type: ignore[arg-type]
    for index in range(nodes):
        world.start(index, replication_id="a", offset=100, data_version=1)
    for index in range(1, nodes):
        world.report_state(index, upstream_run_id=run_id(0), replication_id="a", offset=100)
    if options.get("ack_replicas"):
        world.confirm_in_sync_set(0)
    world.advance(10_000)
    world.directives.clear()
    assert len(world.shard().in_sync_set) == nodes - 1
    return world


def report_fenced(world: HostHarness, index: int, offset: int, **data: object) -> None:
    """Report a replica's offset in reply to the fence."""
    state = {"fence_version": world.shard().entry_version, "replication_id": "a", "offset": offset, **data}
    world.report_state(index, **state)  # type: ignore[arg-type]


def test_replica_lagging_under_a_second_is_promoted_immediately() -> None:
    world = served()
    world.exit_node(0, offset=200, counted=150)
    report_fenced(world, 1, 150)
    assert world.shard().primary == incarnation_of(1)


def test_failover_waits_for_the_loading_primary_if_the_replica_lags() -> None:
    world = served()
    world.exit_node(0, offset=200, counted=150)
    report_fenced(world, 1, 149)
    assert world.host.shard_wait_reasons[world.shard().shard_id] == "node-0 to start"
    world.advance(TIMEOUT_MS - 100)
    world.host.nodes.handle_hello(incarnation_of(0, 2), 1, "", 7000, unix_ms=0)
    world.settle()
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)
    world.report_state(0, run=2, replication_id="a", offset=199, data_version=1)
    assert world.shard().primary == incarnation_of(0, 2)


def test_lagging_replica_is_promoted_if_the_restarted_primary_has_less_data() -> None:
    world = served()
    world.exit_node(0, offset=200, counted=150)
    report_fenced(world, 1, 149, data_version=5)
    world.start(0, run=2, replication_id="b")
    assert world.shard().primary == incarnation_of(1)


def test_failover_waits_for_replica_offsets_even_after_a_long_backoff() -> None:
    world, primary, replica = served(), (0, 1), (1, 1)
    for deaths in range(4):
        # The primary dies soon enough after its promotion to trigger the backoff, and restarts empty.
        world.exit_node(*primary, offset=200, counted=180)
        restarted_primary = (primary[0], primary[1] + 1)
        world.start(*restarted_primary, replication_id=f"new {deaths}")
        world.advance(1_000 << deaths >> 1)
        assert world.shard().primary == incarnation_of(*primary)
        report_fenced(
            world,
            replica[0],
            150,
            run=replica[1],
            replication_id=f"after {deaths}",
            data_version=5,
            keys_count=1,
        )
        world.advance(TIMEOUT_MS)
        assert world.shard().primary == incarnation_of(*replica)
        world.report_state(
            *restarted_primary,
            upstream_run_id=run_id(*replica),
            replication_id=f"after {deaths + 1}",
            offset=150,
            keys_count=1,
        )
        primary, replica = replica, restarted_primary


def test_lagging_replica_is_promoted_if_the_primary_does_not_return_in_time() -> None:
    world = served()
    world.exit_node(0, offset=200, counted=150)
    report_fenced(world, 1, 149)
    world.advance(TIMEOUT_MS - 1)
    assert world.shard().primary == incarnation_of(0)
    world.advance(1)
    assert world.shard().primary == incarnation_of(1)


@pytest.mark.parametrize(
    ("offset", "needs_full_sync", "is_promoted"),
    [(200, False, True), (199, False, False), (200, True, False)],
)
def test_redis_port_waits_for_its_primary_unless_the_replica_has_every_answered_write(
    offset: int, needs_full_sync: bool, is_promoted: bool
) -> None:
    world, mode = served(), ShardMode(consistency=Consistency.REPLICATED)
    world.exit_node(0, offset=250, counted=200)
    report_fenced(world, 1, offset, mode=mode, needs_full_sync=needs_full_sync)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(int(is_promoted))
    world.start(0, run=2, replication_id="a", offset=200, data_version=1, mode=mode)
    assert world.shard().primary == (incarnation_of(1) if is_promoted else incarnation_of(0, 2))


def test_replica_with_only_its_files_waits_for_a_primary_that_does_not_start() -> None:
    world = served()
    world.exit_node(1, offset=200, counted=0)
    world.exit_node(0, offset=200, counted=150)
    world.start(1, run=2, replication_id="a", offset=100, data_version=1, keys_count=1, written_unix_ms=1)
    world.advance(LONG_MS)
    assert world.host.shard_wait_reasons[world.shard().shard_id] == "node-0 to start"
    world.start(0, run=2, replication_id="b")
    assert world.shard().primary == incarnation_of(1, 2)


def test_failover_waits_for_a_cleanly_stopped_primary_if_replicas_lag() -> None:
    for offset, expected_primary in ((199, incarnation_of(0)), (200, incarnation_of(1))):
        world = served()
        world.host.nodes.handle_clean_shutdown(
            incarnation_of(0), CleanShutdown(offset=200, is_persisted=True)
        )
        world.exit_node(0, offset=200, counted=100)
        report_fenced(world, 1, offset)
        world.advance(LONG_MS)
        assert world.shard().primary == expected_primary


def test_replica_that_needs_a_full_sync_replaces_only_a_primary_that_has_not_saved() -> None:
    for is_persisted, expected_primary in ((True, incarnation_of(0, 2)), (False, incarnation_of(1))):
        world = served()
        shutdown = CleanShutdown(offset=200, is_persisted=is_persisted)
        world.host.nodes.handle_clean_shutdown(incarnation_of(0), shutdown)
        world.exit_node(0, offset=200, counted=200)
        report_fenced(world, 1, 200, needs_full_sync=True)
        world.advance(LONG_MS)
        world.start(0, run=2, replication_id="a", offset=200, data_version=1, needs_full_sync=True)
        assert world.shard().primary == expected_primary


def test_failover_waits_for_a_cleanly_stopped_primary_that_starts_late() -> None:
    world = served()
    world.host.nodes.handle_clean_shutdown(incarnation_of(0), CleanShutdown(offset=200, is_persisted=True))
    world.exit_node(0, offset=200, counted=100)
    report_fenced(world, 1, 199)
    world.advance(LONG_MS)
    world.start(0, run=2, replication_id="a", offset=200, data_version=1)
    assert world.shard().primary == incarnation_of(0, 2)


def test_failover_waits_for_the_loading_primary_if_all_nodes_start_late() -> None:
    world = served()
    world.exit_node(0, offset=200, counted=200)
    world.exit_node(1, offset=100, counted=100)
    world.advance(LONG_MS)
    world.host.nodes.handle_hello(incarnation_of(0, 2), 1, "", 7000, unix_ms=0)
    world.start(1, run=2, replication_id="a", offset=100, data_version=1)
    world.report_state(0, run=2, replication_id="a", offset=190, data_version=1)
    assert world.shard().primary == incarnation_of(0, 2)


def after_clean_shutdown_in_acknowledged_mode(replica_offset: int, replica_id: str = "a") -> HostHarness:
    world = served(ack_replicas=1)
    world.report_state(0, replication_id="a", offset=200, data_version=1)
    world.host.nodes.handle_clean_shutdown(incarnation_of(0), CleanShutdown(offset=200, is_persisted=True))
    world.exit_node(0, offset=200, counted=100)
    report_fenced(world, 1, replica_offset, data_version=1, replication_id=replica_id)
    return world


def test_acknowledged_failover_waits_for_unconfirmed_writes_that_the_primary_has_saved() -> None:
    assert after_clean_shutdown_in_acknowledged_mode(200).shard().primary == incarnation_of(1)
    assert after_clean_shutdown_in_acknowledged_mode(199, "previous").shard().primary == incarnation_of(0)
    world = after_clean_shutdown_in_acknowledged_mode(199)
    world.host.nodes.handle_hello(incarnation_of(0, 2), 1, "", 7000, unix_ms=0)
    world.settle()
    world.advance(LONG_MS)
    assert "files" in world.host.shard_wait_reasons[world.shard().shard_id]
    world.report_state(0, run=2, replication_id="a", offset=200, data_version=1)
    assert world.shard().primary == incarnation_of(0, 2)


def test_acknowledged_failover_proceeds_if_the_saved_writes_do_not_return() -> None:
    absent = after_clean_shutdown_in_acknowledged_mode(199)
    absent.advance(TIMEOUT_MS - 1)
    assert absent.shard().primary == incarnation_of(0)
    absent.advance(1)
    assert absent.shard().primary == incarnation_of(1)
    empty = after_clean_shutdown_in_acknowledged_mode(199)
    empty.start(0, run=2, replication_id="b")
    assert empty.shard().primary == incarnation_of(1)


def test_forced_failover_promotes_a_lagging_replica() -> None:
    world = served()
    world.host.nodes.handle_clean_shutdown(incarnation_of(0), CleanShutdown(offset=200, is_persisted=True))
    world.exit_node(0, offset=200, counted=100)
    report_fenced(world, 1, 50)
    shard_id = world.shard().shard_id
    switchover = world.host.begin_switchover(
        shard_id, incarnation_of(1).node_id, is_forced=True, now_ms=world.now_ms
    )
    world.advance(100)
    assert switchover is not None
    assert (world.shard().primary, switchover.outcome) == (incarnation_of(1), SwitchoverOutcome.DONE)


def test_replica_with_a_write_error_is_promoted_only_if_no_other_is_up_to_date() -> None:
    for other, expected_primary in ((150, incarnation_of(2)), (149, incarnation_of(1))):
        world = served(3)
        world.exit_node(0, offset=200, counted=150)
        report_fenced(world, 1, 200, write_error="disk full")
        report_fenced(world, 2, other)
        world.advance(100)
        assert world.shard().primary == expected_primary


def test_nofailover_replica_is_skipped_in_favour_of_other_candidates() -> None:
    world = served(3)
    world.exit_node(0, offset=200, counted=150)
    report_fenced(world, 1, 200, no_failover=True)
    report_fenced(world, 2, 150)
    world.advance(100)
    assert world.shard().primary == incarnation_of(2)
    world = served()
    world.exit_node(0, offset=200, counted=150)
    report_fenced(world, 1, 200, no_failover=True)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)
    assert "cluster-replica-no-failover" in world.host.shard_wait_reasons[world.shard().shard_id]
    world.start(0, run=2, replication_id="b")
    assert world.shard().primary == incarnation_of(0, 2)


def test_nofailover_replica_is_promoted_if_forced_or_the_flag_is_cleared() -> None:
    for is_forced in (True, False):
        world = served()
        world.exit_node(0, offset=200, counted=150)
        report_fenced(world, 1, 200, no_failover=True)
        world.advance(LONG_MS)
        if is_forced:
            shard_id, node_id = world.shard().shard_id, incarnation_of(1).node_id
            world.host.begin_switchover(shard_id, node_id, is_forced=True, now_ms=world.now_ms)
            world.advance(100)
        else:
            report_fenced(world, 1, 200)
        assert world.shard().primary == incarnation_of(1)


def test_stale_primary_is_not_preferred_over_a_nofailover_replica() -> None:
    world = served(ack_replicas=1)
    world.exit_node(0, offset=200, counted=200)
    report_fenced(world, 1, 200, no_failover=True, data_version=1)
    world.start(0, run=2, replication_id="b")
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)
    report_fenced(world, 1, 200)
    assert world.shard().primary == incarnation_of(1)


def test_switchover_to_a_nofailover_replica_requires_an_explicit_target() -> None:
    for target, expected_primary, outcome in (
        (None, 0, SwitchoverOutcome.NO_FAILOVER_CONFIGURED),
        (incarnation_of(1).node_id, 1, SwitchoverOutcome.DONE),
    ):
        world = served()
        world.report_state(1, upstream_run_id=run_id(0), replication_id="a", offset=100, no_failover=True)
        switchover = world.host.begin_switchover(world.shard().shard_id, target, now_ms=world.now_ms)
        if target is not None:
            world.advance(10)
            world.report_state(0, replication_id="a", offset=100, pause_version=world.shard().entry_version)
            report_fenced(world, 1, 100, no_failover=True)
        assert switchover is not None
        assert (world.shard().primary, switchover.outcome) == (incarnation_of(expected_primary), outcome)


def test_switchover_is_aborted_if_the_only_replica_reports_a_write_error() -> None:
    world = served()
    switchover = world.host.begin_switchover(world.shard().shard_id, None, now_ms=world.now_ms)
    world.advance(10)
    world.report_state(0, replication_id="a", offset=100, pause_version=world.shard().entry_version)
    report_fenced(world, 1, 100, write_error="disk full")
    assert switchover is not None
    assert (world.shard().primary, switchover.outcome) == (
        incarnation_of(0),
        SwitchoverOutcome.REFUSES_WRITES,
    )


@pytest.mark.parametrize(("offset", "expected_primary"), [(100, 2), (99, 1)])
def test_failover_uses_the_settings_version_only_to_break_a_tie(offset: int, expected_primary: int) -> None:
    world = served(3)
    world.report_state(0, replication_id="a", offset=100, settings_version=9)
    world.exit_node(0, offset=100, counted=90)
    report_fenced(world, 2, offset, settings_version=5)
    report_fenced(world, 1, 100, settings_version=4)
    assert world.shard().primary == incarnation_of(expected_primary)


def test_acknowledged_mode_waits_for_a_dead_node_holding_acked_writes() -> None:
    """The replica acknowledged writes before its fsync, so only the primary's files have them all."""
    world = served(3, ack_replicas=1, fsync_always=True)
    world.exit_node(0, offset=200, counted=200)
    world.exit_node(1, offset=200, counted=200)
    report_fenced(world, 2, 150)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)
    version = world.shard().entry_version
    world.start(1, run=2, replication_id="a", offset=190, data_version=version)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(0)
    world.start(0, run=2, replication_id="a", offset=195, data_version=version)
    assert world.shard().primary == incarnation_of(0, 2)
    assert world.shard().in_sync_set == ()


def test_acknowledged_mode_waits_for_the_earlier_primary_if_its_successor_dies_before_an_fsync() -> None:
    world = served(ack_replicas=1, fsync_always=True)
    version = world.shard().entry_version
    world.exit_node(0, offset=200, counted=200)
    report_fenced(world, 1, 200)
    assert world.shard().primary == incarnation_of(1)
    world.exit_node(1, offset=200, counted=200)
    world.start(1, run=2, replication_id="a", offset=190, data_version=version)
    world.advance(LONG_MS)
    assert world.shard().primary == incarnation_of(1)
    world.start(0, run=2, replication_id="a", offset=200, data_version=version)
    assert world.shard().primary == incarnation_of(0, 2)


def test_acknowledged_mode_promotes_the_fsynced_primary_without_waiting_for_dead_replicas() -> None:
    world = served(3, ack_replicas=1, fsync_always=True)
    version = world.shard().entry_version
    for index in (1, 2, 0):
        world.exit_node(index, offset=200, counted=200)
    world.start(0, run=2, replication_id="a", offset=195, data_version=version)
    assert world.shard().primary == incarnation_of(0, 2)


def test_acknowledged_mode_promotes_a_caught_up_replica_immediately() -> None:
    world = served(3, ack_replicas=1)
    world.exit_node(0, offset=200, counted=200)
    world.exit_node(1)
    report_fenced(world, 2, 200)
    assert world.shard().primary == incarnation_of(2)


def test_acknowledged_mode_prefers_newer_on_disk_data_to_an_in_sync_replica() -> None:
    """The extra writes were either unacknowledged or acknowledged to clients that required no replica."""
    world = served(3, ack_replicas=1)
    world.exit_node(0, offset=200, counted=200)
    world.start(0, run=2, replication_id="a", offset=180, data_version=1)
    report_fenced(world, 1, 100)
    report_fenced(world, 2, 150)
    assert world.shard().primary == incarnation_of(0, 2)


def test_higher_data_version_wins_over_key_count_and_file_time() -> None:
    world = served()
    restarted = HostHarness(cluster_map=world.host.cluster_map)
    restarted.start(
        1, run=2, replication_id="a", offset=900, data_version=3, keys_count=100, written_unix_ms=10**12
    )
    restarted.start(0, run=2, replication_id="b", offset=950, data_version=7)
    assert restarted.shard().primary == incarnation_of(0, 2)


def test_out_of_sync_replica_is_promoted_if_its_on_disk_data_is_newest() -> None:
    """A replica that was resyncing when the power failed has more data than the primary's last snapshot."""
    world = served()
    cluster_map = world.host.cluster_map
    without_replicas = attrs.evolve(world.shard(), in_sync_set=())
    restarted = HostHarness(cluster_map=attrs.evolve(cluster_map, shards=(without_replicas,)))
    restarted.start(0, run=2, replication_id="a", offset=10, data_version=2)
    assert restarted.shard().primary == incarnation_of(0)
    restarted.start(1, run=2, replication_id="a", offset=90, data_version=2)
    assert restarted.shard().primary == incarnation_of(1, 2)


@pytest.mark.parametrize("is_flapping", [False, True])
def test_lagging_replica_leaves_the_in_sync_set_even_if_its_link_flaps(is_flapping) -> None:
    world = served()
    world.report_state(0, replication_id="a", offset=500, up_to_date_replicas=())
    for number in range(2 * TIMEOUT_MS // 100):
        upstream = run_id(0) if is_flapping and number % 2 else None
        world.report_state(1, upstream_run_id=upstream, replication_id="a", offset=100)
        world.advance(100)
    assert world.shard().in_sync_set == ()
    world.report_state(1, upstream_run_id=run_id(0), replication_id="a", offset=500)
    assert world.shard().in_sync_set == ()
    world.report_state(0, replication_id="a", offset=500, up_to_date_replicas=(run_id(1),))
    assert world.shard().in_sync_set == (incarnation_of(1),)


def test_failover_waits_for_the_files_of_a_primary_whose_final_offset_is_unknown() -> None:
    world = served()
    world.report_state(0, replication_id="a", offset=100, up_to_date_replicas=(run_id(1),))
    world.exit_node(0)
    report_fenced(world, 1, 100, data_version=1)
    world.advance(TIMEOUT_MS - 100)
    assert world.shard().primary == incarnation_of(0)
    world.start(0, run=2, replication_id="a", offset=900, data_version=1)
    assert world.shard().primary == incarnation_of(0, 2)


def test_restarted_bus_does_not_admit_a_replica_because_its_link_is_open() -> None:
    world = served()
    without_replicas = attrs.evolve(world.shard(), in_sync_set=())
    restarted = HostHarness(cluster_map=attrs.evolve(world.host.cluster_map, shards=(without_replicas,)))
    restarted.start(1, upstream_run_id=run_id(0), replication_id="a", offset=100)
    restarted.host.nodes.handle_hello(incarnation_of(0), 1, "", 7000, unix_ms=0)
    restarted.advance(LONG_MS)
    assert restarted.shard().in_sync_set == ()
    restarted.report_state(0, replication_id="a", offset=100, up_to_date_replicas=(run_id(1),))
    assert restarted.shard().in_sync_set == (incarnation_of(1),)


def test_in_sync_set_is_kept_while_the_state_of_the_primary_is_unknown() -> None:
    restarted = HostHarness(cluster_map=served().host.cluster_map)
    restarted.start(1, upstream_run_id=run_id(0), replication_id="a", offset=100)
    restarted.host.nodes.handle_hello(incarnation_of(0), 1, "", 7000, unix_ms=0)
    restarted.advance(LONG_MS)
    assert restarted.shard().in_sync_set == (incarnation_of(1),)


def test_recently_written_file_without_a_version_does_not_outrank_the_primary_at_a_higher_offset() -> None:
    restarted = HostHarness(cluster_map=served().host.cluster_map)
    restarted.start(1, run=2, replication_id="a", offset=50, keys_count=5, written_unix_ms=10**12)
    restarted.start(0, run=2, replication_id="b", offset=90, keys_count=9, written_unix_ms=1)
    assert restarted.shard().primary == incarnation_of(0, 2)


def test_restarted_primary_that_lacks_writes_waits_for_the_offset_of_an_in_sync_replica() -> None:
    world = served()
    world.exit_node(0, offset=200, counted=150)
    world.start(0, run=2, replication_id="a", offset=190, data_version=1)
    world.advance(TIMEOUT_MS // 2)
    report_fenced(world, 1, 200, data_version=1)
    assert world.shard().primary == incarnation_of(1)
