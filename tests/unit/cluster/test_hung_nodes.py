"""Hung nodes are spared for a limited time while they may hold the only current data of their shard."""

import pytest
from unit.cluster.one_host import TIMEOUT_MS, HostHarness
from unit.cluster.plans import incarnation_of, node_id

from pycluster.cluster.controller.hung_nodes import PRIMARY_KILL_GRACE_TIMEOUTS, REPLICA_KILL_GRACE_TIMEOUTS
from pycluster.cluster.controller.progress import Activity

CHECK_INTERVAL_MS = 200
PRIMARY, REPLICA = 0, 3


@pytest.fixture(params=[0, 1], ids=["eventual", "acknowledged"])
def world(request: pytest.FixtureRequest) -> HostHarness:
    return serving(HostHarness(ack_replicas=request.param))


def serving(world: HostHarness) -> HostHarness:
    world.start_all()
    if not world.shard().in_sync_set:
        # In acknowledged mode, the primary must confirm the in-sync set first.
        world.advance(TIMEOUT_MS)
        world.confirm_in_sync_set(PRIMARY)
    assert world.shard().in_sync_set == (incarnation_of(REPLICA),)
    world.report_state(PRIMARY, up_to_date_replicas=(incarnation_of(REPLICA).run_id,))
    hang(world, for_ms=CHECK_INTERVAL_MS)
    return world


def hang(world: HostHarness, *indexes: int, for_ms: int = 2 * TIMEOUT_MS) -> None:
    """Advance time while the nodes at `indexes` send no heartbeats."""
    responsive = {node_id(index) for index in range(6) if index not in indexes}
    for _ in range(for_ms // CHECK_INTERVAL_MS):
        world.advance(CHECK_INTERVAL_MS)
        world.host.check_nodes(dict.fromkeys(responsive, Activity.PROGRESS), now_ms=world.now_ms, unix_ms=0)
        world.settle()


def test_fully_hung_shard_resumes_without_a_failover(world: HostHarness) -> None:
    before = world.shard()
    hang(world, PRIMARY, REPLICA)
    assert list(world.host.shard_wait_reasons.values()) == [
        "node-0 or node-3, which are not responding and may hold the only current data; "
        "resume suspended processes safely with `kill -CONT`; "
        "to recover now and risk losing recent writes, use `kill -9` or `restart --force`"
    ]
    hang(world, for_ms=CHECK_INTERVAL_MS)
    assert (world.killed, world.host.shard_wait_reasons, world.shard()) == ([], {}, before)


@pytest.mark.parametrize("still_hung", [PRIMARY, REPLICA])
def test_hung_node_is_killed_once_its_shard_peer_resumes(world: HostHarness, still_hung: int) -> None:
    hang(world, PRIMARY, REPLICA)
    hang(world, still_hung, for_ms=CHECK_INTERVAL_MS)
    assert world.killed == [incarnation_of(still_hung)]


def test_primary_is_killed_first_even_if_the_replica_has_hung_longer(world: HostHarness) -> None:
    hang(world, REPLICA, for_ms=TIMEOUT_MS - CHECK_INTERVAL_MS)
    hang(world, PRIMARY, REPLICA, for_ms=PRIMARY_KILL_GRACE_TIMEOUTS * TIMEOUT_MS - CHECK_INTERVAL_MS)
    assert world.killed == []
    hang(world, PRIMARY, REPLICA, for_ms=CHECK_INTERVAL_MS)
    assert world.killed == [incarnation_of(PRIMARY)]
    world.exit_node(PRIMARY)
    hang(world, REPLICA)
    assert set(world.killed) == {incarnation_of(PRIMARY), incarnation_of(REPLICA)}


def test_hung_primary_is_not_killed_after_its_replica_is_killed(world: HostHarness) -> None:
    hang(world, PRIMARY, REPLICA)
    world.exit_node(REPLICA)
    world.start(REPLICA, 2)
    hang(world, PRIMARY)
    assert world.killed == []


def test_hung_primary_is_not_killed_if_only_a_lagging_replica_resumes() -> None:
    world = serving(HostHarness())
    world.report_state(PRIMARY, up_to_date_replicas=())
    hang(world, PRIMARY, REPLICA)
    hang(world, PRIMARY)
    assert world.killed == []


def test_restarted_primary_waits_for_a_hung_replica(world: HostHarness) -> None:
    version = world.shard().entry_version
    world.exit_node(PRIMARY, offset=10, counted=10)
    world.start(PRIMARY, 2)
    hang(world, REPLICA)
    assert world.killed == []
    assert world.host.shard_wait_reasons[world.shard().shard_id].startswith("node-3, which is not responding")
    hang(world, for_ms=CHECK_INTERVAL_MS)
    world.report_state(REPLICA, fence_version=version, replication_id="first", offset=10)
    assert world.shard().primary == incarnation_of(REPLICA)


def test_failover_considers_on_disk_data_of_a_killed_hung_replica(world: HostHarness) -> None:
    world.exit_node(PRIMARY)
    world.start(PRIMARY, 2, replication_id="first", offset=1)
    hang(world, REPLICA, for_ms=REPLICA_KILL_GRACE_TIMEOUTS * TIMEOUT_MS)
    assert world.killed == [incarnation_of(REPLICA)]
    world.exit_node(REPLICA)
    world.start(REPLICA, 2, replication_id="first", offset=5)
    assert world.shard().primary == incarnation_of(REPLICA, 2)


def test_hung_primary_without_a_replica_is_killed_after_the_node_timeout(world: HostHarness) -> None:
    world.exit_node(REPLICA)
    hang(world, PRIMARY, for_ms=TIMEOUT_MS)
    assert world.killed == [incarnation_of(PRIMARY)]


def test_all_hung_nodes_are_killed_with_fsync_always() -> None:
    world = serving(HostHarness(fsync_always=True))
    hang(world, PRIMARY, REPLICA, for_ms=TIMEOUT_MS)
    assert world.killed == [incarnation_of(PRIMARY), incarnation_of(REPLICA)]


@pytest.mark.parametrize("healthy_checks", range(1, 2 * TIMEOUT_MS // CHECK_INTERVAL_MS, 3))
def test_hang_is_detected_after_one_node_timeout_however_long_the_node_was_healthy(
    world: HostHarness, healthy_checks: int
) -> None:
    hang(world, for_ms=healthy_checks * CHECK_INTERVAL_MS)
    hang(world, REPLICA, for_ms=TIMEOUT_MS - CHECK_INTERVAL_MS)
    assert world.killed == []
    hang(world, REPLICA, for_ms=CHECK_INTERVAL_MS)
    assert world.killed == [incarnation_of(REPLICA)]
