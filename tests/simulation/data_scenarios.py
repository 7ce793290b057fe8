"""Scenarios with lagging replicas, stale files and slow loading: the new primary must have the newest
data.
"""

from simulation.exports import SLOTS, Removed, contents
from simulation.processes import Process
from simulation.runs import check_healed
from simulation.staging import (
    coordinator_of,
    demand,
    have_coordinator,
    is_served,
    newest_cluster_map,
    primary_of,
    started,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import compress


def link_flaps(seed: int) -> None:
    """A value exceeds the replica output buffer limit, so the link reconnects forever and transfers
    nothing.
    """
    world = started(seed)
    primary, replica = _first(world)
    replica.flaps_ms = 40.0
    world.pass_time(world.rng.uniform(2_500, 2_900))
    world.save_files(primary)
    world.kill(primary.incarnation)
    _wait_for_new_primary(world, primary)
    replica.flaps_ms = 0.0
    check_healed(world)


def host_is_lost_while_link_flaps(seed: int) -> None:
    """Like `link_flaps`, but the primary's host goes down long after the replica has fallen out of sync."""
    world = started(seed)
    primary, replica = _first(world)
    replica.flaps_ms = 40.0
    world.pass_time(3 * NODE_TIMEOUT_MS)
    _cut_power(world, [primary.host_id])
    world.pass_time(4 * NODE_TIMEOUT_MS)
    demand(not replica.leads, "S5: an out-of-sync replica was promoted")
    replica.flaps_ms = 0.0
    _have_power(world)
    check_healed(world)


def files_lie(seed: int) -> None:
    """Power fails while a replica is in a full sync, so its stale file has the newest timestamp."""
    world = started(seed, replicas=2)
    first, replica, other = _first(world, replica_count=2)
    world.sync_ms[other.incarnation.node_id] = 1e9
    other.let_go()
    other.log[-5:] = [Removed(frozenset())]
    world.kill(first.incarnation)
    primary = _wait_for_new_primary(world, first)
    world.pass_time(2 * NODE_TIMEOUT_MS)
    demand(primary is replica, "S5: a replica with a diverged history was promoted")
    world.save_files(primary)
    world.pass_time(2 * NODE_TIMEOUT_MS)
    world.save_files(other)
    _cut_power(world, list(world.hosts))
    world.sync_ms.clear()
    _have_power(world)
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "power was restored")
    after = _current_primary(world, primary)
    demand(
        after.log[: len(primary.log) // 2] == primary.log[: len(primary.log) // 2],
        "S5: the node with the oldest data was promoted",
    )


def new_primary_dies_before_replica_catches_up(seed: int) -> None:
    """A lagging replica connects to the new primary, which dies before it has sent the missing writes."""
    world = started(seed, replicas=2)
    first, replica, late = _first(world, replica_count=2)
    late.is_slow = True
    world.pass_time(2 * NODE_TIMEOUT_MS)
    world.save_files(first)
    world.load_ms[first.incarnation.node_id] = NODE_TIMEOUT_MS / 2
    world.kill(first.incarnation)
    wait(
        world,
        lambda: late.follows == replica.incarnation.run_id,
        NODE_TIMEOUT_MS / 2,
        "the primary was killed",
    )
    world.files.pop(replica.incarnation.node_id, None)
    world.kill(replica.incarnation)
    _wait_for_new_primary(world, replica)
    check_healed(world)


def deleted_keys_stay_deleted(seed: int) -> None:
    """All keys are deleted while a replica is down, and then the power fails."""
    world = started(seed)
    primary, replica = _first(world)
    world.save_files(replica)
    world.kill(replica.incarnation, restart=False)
    world.pass_time(2 * NODE_TIMEOUT_MS)
    world.is_quiet = True
    primary.log.append(Removed(frozenset((*SLOTS, None))))
    world.save_files(primary)
    _cut_power(world, list(world.hosts))
    _have_power(world)
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "power was restored")
    demand(not contents(_current_primary(world, primary).log, world.slot_of), "S5: deleted keys reappeared")


def confirmed_on_two_disks(seed: int) -> None:
    """The primary and the replica that acknowledged a write are killed together; both have it on disk."""
    world = started(seed, replicas=2, ack_replicas=1, fsync_always=True)
    primary, quick, slow = _first(world, replica_count=2)
    slow.is_slow = True
    world.pass_time(600)
    for process in (primary, quick):
        world.kill(process.incarnation)
    _wait_for_new_primary(world, primary)
    slow.is_slow = False
    check_healed(world)


def primary_restarts_without_in_sync_replica(seed: int) -> None:
    """`restart` of a primary whose replica has lost its link, or lags slightly and has a full disk."""
    world = started(seed)
    primary, replica = _first(world)
    if seed % 2:
        replica.is_slow = replica.refuses = True
        world.hosts[replica.host_id].tell(replica)
    else:
        replica.flaps_ms = 300.0
    world.pass_time(world.rng.uniform(400, 800))
    world.end_in_order(primary)
    after = _wait_for_new_primary(world, primary)
    demand(
        after.log[: len(primary.log)] == primary.log, "S5: writes of a cleanly shut down primary were lost"
    )
    replica.is_slow = replica.refuses = False
    replica.flaps_ms = 0.0
    check_healed(world)


def coordinator_restarts_while_a_node_loads(seed: int) -> None:
    """After a power failure, the coordinator restarts and forgets the reports of the two up-to-date nodes."""
    world = started(seed, replicas=2)
    shard_id = world.cluster_map.shards[0].shard_id
    copies = {each.host_id: each for each in world.copies_of(shard_id)}
    for process in copies.values():
        world.save_files(process)
    old = dict(world.files)
    world.pass_time(2 * NODE_TIMEOUT_MS)
    for process in world.living():
        world.save_files(process)
    _cut_power(world, list(world.hosts))
    for host in world.hosts.values():
        host.start()
    wait(world, lambda: world.coordinator() is not None, 9_000, "power was restored")
    first = coordinator_of(world)
    late = copies[first.host_id].incarnation.node_id
    world.files[late], world.load_ms[late] = old[late], 6_000.0
    _have_power(world)
    world.pass_time(3_000)
    first.core = None
    first.start()
    wait(world, lambda: is_served(world), 5 * NODE_TIMEOUT_MS, "the coordinator restarted")
    demand(
        len(primary_of(world, shard_id).log) > len(old[late].log) + 50,
        "S5: the most outdated of the three nodes was promoted",
    )


def host_is_restored(seed: int) -> None:
    """A host restarts from an old state file, so its reports reuse sequence numbers."""
    world = started(seed)
    coordinator = coordinator_of(world)
    host = next(each for each in world.hosts.values() if each is not coordinator)
    old = host.disk
    for _ in range(2):
        world.pass_time(500)
        host.core = None
        host.start()
    world.pass_time(NODE_TIMEOUT_MS)
    _cut_power(world, [host.host_id])
    host.disk = old
    _have_power(world)
    world.pass_time(NODE_TIMEOUT_MS)
    for process in world.living(host.host_id):
        if process.leads:
            world.kill(process.incarnation)
    check_healed(world)


def target_dies_after_migration(seed: int) -> None:
    """Slots migrate while the target's replica is lagging or has just exited; then the target dies."""
    world = started(seed)
    source, target = (primary_of(world, shard.shard_id) for shard in world.cluster_map.shards[:2])
    replica = _replicas_of(world, target)[0]
    slot = SLOTS[1]
    wait(world, lambda: slot in contents(source.log, world.slot_of), 9_000, "clients started writing")
    if seed % 2:
        replica.is_slow = True
    else:
        world.kill(replica.incarnation, restart=False)
        world.pass_time(2 * NODE_TIMEOUT_MS)
    assert source.shard is not None
    assert target.shard is not None
    taker = target.shard.shard_id
    transfer = Transfer(source=source.shard.shard_id, target=taker, slots=compress([slot]))
    have_coordinator(world, lambda core, now_ms: core.begin_migration(transfer, now_ms=now_ms))

    def has_moved() -> bool:
        return any(slot in slots for slots in newest_cluster_map(world).shards_by_id[taker].slots)

    for _ in range(120):
        if has_moved():
            break
        world.pass_time(5)
    replica.is_slow = replica.is_slow and has_moved()
    if not has_moved():
        world.restart(replica.incarnation.node_id)
    wait(world, has_moved, 9_000, "the migration was requested")
    known = contents(target.log, world.slot_of)[slot]
    world.kill(target.incarnation)
    after = _wait_for_new_primary(world, target)
    demand(bool(known & contents(after.log, world.slot_of).get(slot, set())), "S4: migrated keys were lost")


def full_disk(seed: int) -> None:
    """One replica has a full disk and would reject all writes, so the other one must be promoted."""
    world = started(seed, replicas=2)
    primary, replica, other = _first(world, replica_count=2)
    for process in (replica, other):
        process.refuses = (
            process.incarnation == max(replica.incarnation, other.incarnation)
            if seed % 2
            else process is replica
        )
        world.hosts[process.host_id].tell(process)
    world.kill(primary.incarnation)
    assert primary.shard is not None
    shard_id = primary.shard.shard_id
    wait(
        world,
        lambda: world.primary(shard_id) not in (None, primary),
        NODE_TIMEOUT_MS,
        "the primary was killed",
    )
    demand(not primary_of(world, shard_id).refuses, "L1: the new primary rejects all writes")


def replica_may_not_lead(seed: int) -> None:
    """The only replica has `cluster-replica-no-failover`: the shard waits for its primary, however long it
    takes.
    """
    world = started(seed)
    primary, replica = _first(world)
    replica.no_failover = True
    world.hosts[replica.host_id].tell(replica)
    world.pass_time(300)
    world.save_files(primary)
    world.kill(primary.incarnation, restart=False)
    world.pass_time(world.rng.uniform(0, 3 * NODE_TIMEOUT_MS))
    demand(not replica.leads, "a replica with cluster-replica-no-failover was promoted")
    world.restart(primary.incarnation.node_id)
    after = _wait_for_new_primary(world, primary)
    demand(
        after.incarnation.node_id == primary.incarnation.node_id,
        "a replica with cluster-replica-no-failover was promoted",
    )
    check_healed(world)


def _replicas_of(world: World, primary: Process) -> list[Process]:
    assert primary.shard is not None
    return [each for each in world.copies_of(primary.shard.shard_id) if each is not primary]


def _first(world: World, replica_count: int = 1) -> tuple[Process, ...]:
    """Return the primary of the first shard, followed by `replica_count` of its replicas."""
    primary = primary_of(world, world.cluster_map.shards[0].shard_id)
    return primary, *_replicas_of(world, primary)[:replica_count]


def _current_primary(world: World, before: Process) -> Process:
    assert before.shard is not None
    return primary_of(world, before.shard.shard_id)


def _wait_for_new_primary(world: World, before: Process) -> Process:
    """Wait until another process has replaced `before` and accepted writes; return that process."""
    assert before.shard is not None
    shard_id = before.shard.shard_id
    is_replaced = lambda: world.primary(shard_id) not in (None, before)  # noqa: E731
    wait(world, is_replaced, 8 * NODE_TIMEOUT_MS, "the primary exited")
    world.pass_time(300)
    return primary_of(world, shard_id)


def _cut_power(world: World, host_ids: list[str]) -> None:
    for host_id in host_ids:
        world.hosts[host_id].core = None
        for process in world.living(host_id):
            world.kill(process.incarnation, restart=False)


def _have_power(world: World) -> None:
    for host in world.hosts.values():
        if host.core is None:
            host.start()
    for node_id in tuple(world.members):
        world.restart(node_id)
