"""Hung nodes are spared for a limited time while they may hold the only current data of their shard."""

import pytest
from unit.cluster.one_host import TIMEOUT_MS, OneHost
from unit.cluster.plans import incarnation_of, node_id

from pycluster.cluster.controller.hung_nodes import PRIMARY_SPARE_TIMEOUTS, REPLICA_SPARE_TIMEOUTS

LOOK_MS = 200
PRIMARY, REPLICA = 0, 3


@pytest.fixture(params=[0, 1], ids=["eventual", "acknowledged"])
def world(request: pytest.FixtureRequest) -> OneHost:
    return serving(OneHost(ack_replicas=request.param))


def serving(world: OneHost) -> OneHost:
    world.serve()
    if not world.shard().in_sync_set:
        # In acknowledged mode, the primary must confirm the in-sync set first.
        world.pass_time(TIMEOUT_MS)
        world.confirm(PRIMARY)
    assert world.shard().in_sync_set == (incarnation_of(REPLICA),)
    hang(world, for_ms=LOOK_MS)
    return world


def hang(world: OneHost, *indexes: int, for_ms: int = 2 * TIMEOUT_MS) -> None:
    """Advance time while the nodes at `indexes` send no heartbeats."""
    awake = {node_id(index) for index in range(6) if index not in indexes}
    for _ in range(for_ms // LOOK_MS):
        world.pass_time(LOOK_MS)
        world.host.check_nodes(awake, now_ms=world.now_ms, unix_ms=0)
        world.settle()


def test_shard_whose_nodes_all_hang_waits_and_resumes_unchanged(world: OneHost) -> None:
    before = world.shard()
    hang(world, PRIMARY, REPLICA)
    assert list(world.host.waits.values()) == [
        "node-0 or node-3, which are not responding and may hold the only current data; "
        "to recover now and risk losing recent writes, use `kill -9` or `restart --force`"
    ]
    hang(world, for_ms=LOOK_MS)
    assert (world.ended, world.host.waits, world.shard()) == ([], {}, before)


@pytest.mark.parametrize("still_hung", [PRIMARY, REPLICA])
def test_hung_node_is_killed_as_soon_as_the_other_one_resumes(world: OneHost, still_hung: int) -> None:
    hang(world, PRIMARY, REPLICA)
    hang(world, still_hung, for_ms=LOOK_MS)
    assert world.ended == [incarnation_of(still_hung)]


def test_primary_is_killed_first_even_if_the_replica_has_hung_longer(world: OneHost) -> None:
    hang(world, REPLICA, for_ms=TIMEOUT_MS - LOOK_MS)
    hang(world, PRIMARY, REPLICA, for_ms=PRIMARY_SPARE_TIMEOUTS * TIMEOUT_MS - LOOK_MS)
    assert world.ended == []
    hang(world, PRIMARY, REPLICA, for_ms=LOOK_MS)
    assert world.ended == [incarnation_of(PRIMARY)]
    world.end(PRIMARY)
    hang(world, REPLICA)
    assert set(world.ended) == {incarnation_of(PRIMARY), incarnation_of(REPLICA)}


def test_hung_primary_is_still_spared_after_its_replica_is_killed(world: OneHost) -> None:
    hang(world, PRIMARY, REPLICA)
    world.end(REPLICA)
    world.start(REPLICA, 2)
    hang(world, PRIMARY)
    assert world.ended == []


def test_hung_primary_is_still_spared_if_a_lagging_replica_resumes() -> None:
    world = serving(OneHost())
    world.say(PRIMARY, up_to_date_replicas=())
    hang(world, PRIMARY, REPLICA)
    hang(world, PRIMARY)
    assert world.ended == []


def test_restarted_primary_waits_for_a_hung_replica(world: OneHost) -> None:
    version = world.shard().entry_version
    world.end(PRIMARY)
    world.start(PRIMARY, 2)
    hang(world, REPLICA)
    assert world.ended == []
    assert world.host.waits[world.shard().shard_id].startswith("node-3, which is not responding")
    hang(world, for_ms=LOOK_MS)
    world.say(REPLICA, fence_version=version, replication_id="first", offset=10)
    assert world.shard().primary == incarnation_of(REPLICA)


def test_files_of_a_killed_hung_replica_are_considered_in_the_failover(world: OneHost) -> None:
    world.end(PRIMARY)
    world.start(PRIMARY, 2, replication_id="first", offset=1)
    hang(world, REPLICA, for_ms=REPLICA_SPARE_TIMEOUTS * TIMEOUT_MS)
    assert world.ended == [incarnation_of(REPLICA)]
    world.end(REPLICA)
    world.start(REPLICA, 2, replication_id="first", offset=5)
    assert world.shard().primary == incarnation_of(REPLICA, 2)


def test_hung_primary_without_a_replica_is_killed_after_the_node_timeout(world: OneHost) -> None:
    world.end(REPLICA)
    hang(world, PRIMARY, for_ms=TIMEOUT_MS)
    assert world.ended == [incarnation_of(PRIMARY)]


def test_no_hung_node_is_spared_with_fsync_always() -> None:
    world = serving(OneHost(fsync_always=True))
    hang(world, PRIMARY, REPLICA, for_ms=TIMEOUT_MS)
    assert world.ended == [incarnation_of(PRIMARY), incarnation_of(REPLICA)]
