"""Scenarios with lagging replicas, stale files and slow loading: the new primary must have the newest
data.
"""

from simulation.exports import WRITTEN_SLOTS, SlotDeletion, writes_by_slot
from simulation.processes import SimulatedNode
from simulation.runs import check_healed
from simulation.scenario_helpers import (
    coordinator_of,
    is_served,
    newest_cluster_map,
    on_coordinator,
    primary_of,
    require,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import compress_to_ranges


def link_flaps(seed: int) -> None:
    """A value exceeds the replica output buffer limit, so the link reconnects forever and transfers
    nothing.
    """
    world = start_cluster(seed)
    primary, replica = _first_shard_processes(world)
    replica.flap_interval_ms = 40.0
    world.advance(world.rng.uniform(2_500, 2_900))
    world.save_files(primary)
    world.kill(primary.incarnation)
    _wait_for_new_primary(world, primary)
    replica.flap_interval_ms = 0.0
    check_healed(world)


def host_is_lost_while_link_flaps(seed: int) -> None:
    """Like `link_flaps`, but the primary's host goes down long after the replica has fallen out of sync."""
    world = start_cluster(seed)
    primary, replica = _first_shard_processes(world)
    replica.flap_interval_ms = 40.0
    world.advance(3 * NODE_TIMEOUT_MS)
    _cut_power(world, [primary.host_id])
    world.advance(4 * NODE_TIMEOUT_MS)
    require(not replica.is_primary, "S5: an out-of-sync replica was promoted")
    replica.flap_interval_ms = 0.0
    _restore_power(world)
    check_healed(world)


def stale_file_has_newest_timestamp(seed: int) -> None:
    """Power fails while a replica is in a full sync, so its stale file has the newest timestamp."""
    world = start_cluster(seed, replicas=2)
    first, replica, other = _first_shard_processes(world, replica_count=2)
    world.sync_ms[other.incarnation.node_id] = 1e9
    other.disconnect_from_primary()
    other.log[-5:] = [SlotDeletion(frozenset())]
    world.kill(first.incarnation)
    primary = _wait_for_new_primary(world, first)
    world.advance(2 * NODE_TIMEOUT_MS)
    require(primary is replica, "S5: a replica with a diverged history was promoted")
    world.save_files(primary)
    world.advance(2 * NODE_TIMEOUT_MS)
    world.save_files(other)
    _cut_power(world, list(world.hosts))
    world.sync_ms.clear()
    _restore_power(world)
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "power was restored")
    new_primary = _current_primary(world, primary)
    require(
        new_primary.log[: len(primary.log) // 2] == primary.log[: len(primary.log) // 2],
        "S5: the node with the oldest data was promoted",
    )


def new_primary_dies_before_replica_catches_up(seed: int) -> None:
    """A lagging replica connects to the new primary, which dies before it has sent the missing writes."""
    world = start_cluster(seed, replicas=2)
    first, replica, lagging = _first_shard_processes(world, replica_count=2)
    lagging.is_slow = True
    world.advance(2 * NODE_TIMEOUT_MS)
    world.save_files(first)
    world.load_ms[first.incarnation.node_id] = NODE_TIMEOUT_MS / 2
    world.kill(first.incarnation)
    wait(
        world,
        lambda: lagging.upstream_run_id == replica.incarnation.run_id,
        NODE_TIMEOUT_MS / 2,
        "the primary was killed",
    )
    world.files.pop(replica.incarnation.node_id, None)
    world.kill(replica.incarnation)
    _wait_for_new_primary(world, replica)
    check_healed(world)


def power_fails_while_replica_catches_up(seed: int) -> None:
    """A replica that missed some versions of the shard's entry saves the old primary's writes, which it gets
    from the new primary. The other nodes' files have a later version, but fewer writes.
    """
    world = start_cluster(seed, replicas=2)
    first, replica, lagging = _first_shard_processes(world, replica_count=2)
    world.save_files(lagging)
    world.kill(lagging.incarnation, restart=False)
    world.advance(2 * NODE_TIMEOUT_MS)
    world.save_files(replica)
    snapshot = world.files[replica.incarnation.node_id]
    wait(world, lambda: len(replica.log) > len(snapshot.log) + 1, NODE_TIMEOUT_MS, "the replica saved")
    world.kill(first.incarnation, restart=False)
    _wait_for_new_primary(world, first)
    lagging = world.start_node(lagging.incarnation.node_id)
    lagging.is_slow = True
    wait(world, lambda: lagging.upstream_run_id is not None, NODE_TIMEOUT_MS, "the replica restarted")
    lagging.log = replica.log[: len(snapshot.log) + 1]
    _cut_power(world, list(world.hosts))
    world.save_files(lagging)
    world.files[replica.incarnation.node_id] = snapshot
    world.files.pop(first.incarnation.node_id, None)
    _restore_power(world)
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "power was restored")
    require(
        _current_primary(world, first).log[: len(lagging.log)] == lagging.log,
        "S5: a node with older files was promoted",
    )


def deleted_keys_stay_deleted(seed: int) -> None:
    """All keys are deleted while a replica is down, and then the power fails."""
    world = start_cluster(seed)
    primary, replica = _first_shard_processes(world)
    world.save_files(replica)
    world.kill(replica.incarnation, restart=False)
    world.advance(2 * NODE_TIMEOUT_MS)
    world.is_idle = True
    primary.log.append(SlotDeletion(frozenset((*WRITTEN_SLOTS, None))))
    world.save_files(primary)
    _cut_power(world, list(world.hosts))
    _restore_power(world)
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "power was restored")
    require(
        not writes_by_slot(_current_primary(world, primary).log, world.slot_of), "S5: deleted keys reappeared"
    )


def primary_and_acking_replica_die_together(seed: int) -> None:
    """The primary and the replica that acknowledged a write are killed together. Only the primary has the
    write on disk, and it takes longer to load its files.
    """
    world = start_cluster(seed, replicas=2, ack_replicas=1, fsync_always=True)
    primary, fast, slow = _first_shard_processes(world, replica_count=2)
    slow.is_slow = True
    world.advance(600)
    world.load_ms[primary.incarnation.node_id] = 500
    for process in (primary, fast):
        world.kill(process.incarnation)
    _wait_for_new_primary(world, primary)
    slow.is_slow = False
    check_healed(world)


def primary_restarts_without_in_sync_replica(seed: int) -> None:
    """`restart` of a primary whose replica has lost its link, or lags slightly and has a full disk."""
    world = start_cluster(seed)
    primary, replica = _first_shard_processes(world)
    if seed % 2:
        replica.is_slow = replica.rejects_writes = True
        world.hosts[replica.host_id].deliver_state(replica)
    else:
        replica.flap_interval_ms = 300.0
    world.advance(world.rng.uniform(400, 800))
    world.restart_gracefully(primary)
    new_primary = _wait_for_new_primary(world, primary)
    require(
        new_primary.log[: len(primary.log)] == primary.log,
        "S5: writes of a cleanly shut down primary were lost",
    )
    replica.is_slow = replica.rejects_writes = False
    replica.flap_interval_ms = 0.0
    check_healed(world)


def coordinator_restarts_while_a_node_loads(seed: int) -> None:
    """After a power failure, the coordinator restarts and forgets the reports of the two up-to-date nodes."""
    world = start_cluster(seed, replicas=2)
    shard_id = world.cluster_map.shards[0].shard_id
    processes_by_host = {each.host_id: each for each in world.processes_of(shard_id)}
    for process in processes_by_host.values():
        world.save_files(process)
    old = dict(world.files)
    world.advance(2 * NODE_TIMEOUT_MS)
    for process in world.live_processes():
        world.save_files(process)
    _cut_power(world, list(world.hosts))
    for host in world.hosts.values():
        host.start()
    wait(world, lambda: world.coordinator() is not None, 9_000, "power was restored")
    first = coordinator_of(world)
    slow_node_id = processes_by_host[first.host_id].incarnation.node_id
    world.files[slow_node_id], world.load_ms[slow_node_id] = old[slow_node_id], 6_000.0
    _restore_power(world)
    world.advance(3_000)
    first.core = None
    first.start()
    wait(world, lambda: is_served(world), 5 * NODE_TIMEOUT_MS, "the coordinator restarted")
    require(
        len(primary_of(world, shard_id).log) > len(old[slow_node_id].log) + 50,
        "S5: the most outdated of the three nodes was promoted",
    )


def host_is_restored(seed: int) -> None:
    """A host restarts from an old state file, so its reports reuse sequence numbers."""
    world = start_cluster(seed)
    coordinator = coordinator_of(world)
    host = next(each for each in world.hosts.values() if each is not coordinator)
    old = host.disk
    for _ in range(2):
        world.advance(500)
        host.core = None
        host.start()
    world.advance(NODE_TIMEOUT_MS)
    _cut_power(world, [host.host_id])
    host.disk = old
    _restore_power(world)
    world.advance(NODE_TIMEOUT_MS)
    for process in world.live_processes(host.host_id):
        if process.is_primary:
            world.kill(process.incarnation)
    check_healed(world)


def target_dies_after_migration(seed: int) -> None:
    """Slots migrate while the target's replica is lagging or has just exited; then the target dies."""
    world = start_cluster(seed)
    source, target = (primary_of(world, shard.shard_id) for shard in world.cluster_map.shards[:2])
    replica = _replicas_of(world, target)[0]
    slot = WRITTEN_SLOTS[1]
    wait(world, lambda: slot in writes_by_slot(source.log, world.slot_of), 9_000, "clients started writing")
    if seed % 2:
        replica.is_slow = True
    else:
        world.kill(replica.incarnation, restart=False)
        world.advance(2 * NODE_TIMEOUT_MS)
    assert source.shard is not None
    assert target.shard is not None
    target_shard_id = target.shard.shard_id
    transfer = Transfer(
        source=source.shard.shard_id, target=target_shard_id, slots=compress_to_ranges([slot])
    )
    on_coordinator(world, lambda core, now_ms: core.begin_migration(transfer, now_ms=now_ms))

    def has_moved() -> bool:
        return any(slot in slots for slots in newest_cluster_map(world).shards_by_id[target_shard_id].slots)

    for _ in range(120):
        if has_moved():
            break
        world.advance(5)
    replica.is_slow = replica.is_slow and has_moved()
    if not has_moved():
        world.restart(replica.incarnation.node_id)
    wait(world, has_moved, 9_000, "the migration was requested")
    migrated = writes_by_slot(target.log, world.slot_of)[slot]
    world.kill(target.incarnation)
    new_primary = _wait_for_new_primary(world, target)
    require(
        bool(migrated & writes_by_slot(new_primary.log, world.slot_of).get(slot, set())),
        "S4: migrated keys were lost",
    )


def replica_has_full_disk(seed: int) -> None:
    """One replica has a full disk and would reject all writes, so the other one must be promoted."""
    world = start_cluster(seed, replicas=2)
    primary, replica, other = _first_shard_processes(world, replica_count=2)
    for process in (replica, other):
        process.rejects_writes = (
            process.incarnation == max(replica.incarnation, other.incarnation)
            if seed % 2
            else process is replica
        )
        world.hosts[process.host_id].deliver_state(process)
    world.kill(primary.incarnation)
    assert primary.shard is not None
    shard_id = primary.shard.shard_id
    wait(
        world,
        lambda: world.primary(shard_id) not in (None, primary),
        NODE_TIMEOUT_MS,
        "the primary was killed",
    )
    require(not primary_of(world, shard_id).rejects_writes, "L1: the new primary rejects all writes")


def only_replica_has_no_failover(seed: int) -> None:
    """The only replica has `cluster-replica-no-failover`: the shard waits for its primary, however long it
    takes.
    """
    world = start_cluster(seed)
    primary, replica = _first_shard_processes(world)
    replica.no_failover = True
    world.hosts[replica.host_id].deliver_state(replica)
    world.advance(300)
    world.save_files(primary)
    world.kill(primary.incarnation, restart=False)
    world.advance(world.rng.uniform(0, 3 * NODE_TIMEOUT_MS))
    require(not replica.is_primary, "a replica with cluster-replica-no-failover was promoted")
    world.restart(primary.incarnation.node_id)
    new_primary = _wait_for_new_primary(world, primary)
    require(
        new_primary.incarnation.node_id == primary.incarnation.node_id,
        "a replica with cluster-replica-no-failover was promoted",
    )
    check_healed(world)


def _replicas_of(world: World, primary: SimulatedNode) -> list[SimulatedNode]:
    assert primary.shard is not None
    return [each for each in world.processes_of(primary.shard.shard_id) if each is not primary]


def _first_shard_processes(world: World, replica_count: int = 1) -> tuple[SimulatedNode, ...]:
    """Return the primary of the first shard, followed by `replica_count` of its replicas."""
    primary = primary_of(world, world.cluster_map.shards[0].shard_id)
    return primary, *_replicas_of(world, primary)[:replica_count]


def _current_primary(world: World, old_primary: SimulatedNode) -> SimulatedNode:
    assert old_primary.shard is not None
    return primary_of(world, old_primary.shard.shard_id)


def _wait_for_new_primary(world: World, old_primary: SimulatedNode) -> SimulatedNode:
    """Wait until another process has replaced `old_primary` and accepted writes; return that process."""
    assert old_primary.shard is not None
    shard_id = old_primary.shard.shard_id
    is_replaced = lambda: world.primary(shard_id) not in (None, old_primary)  # noqa: E731
    wait(world, is_replaced, 8 * NODE_TIMEOUT_MS, "the primary exited")
    world.advance(300)
    return primary_of(world, shard_id)


def _cut_power(world: World, host_ids: list[str]) -> None:
    for host_id in host_ids:
        world.cut_power(host_id)


def _restore_power(world: World) -> None:
    for host in world.hosts.values():
        if host.core is None:
            host.start()
    for node_id in tuple(world.members):
        world.restart(node_id)
