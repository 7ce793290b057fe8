"""Scenarios in which a node's AOF is older than its memory: old files must never replace newer data."""

from simulation.processes import SimulatedNode
from simulation.runs import check_healed
from simulation.scenario_helpers import (
    all_replicas_in_sync,
    coordinator_of,
    newest_cluster_map,
    on_coordinator,
    primary_of,
    request_switchover,
    require,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS, World

FOREVER_MS = 1e9


def crash_during_host_maintenance(seed: int) -> None:
    """A freshly synced node replaces a primary whose host stops. All hosts then lose power, and the host with
    the newest files starts last.
    """
    world, shard_id, old, synced = _start_with_unfinished_rewrite(seed, rewrite_ms=3 * NODE_TIMEOUT_MS)
    while not synced.is_primary:
        request_switchover(world, shard_id)
        world.advance(1_200)
    _stop_host(world, old)
    _cut_all_power(world, until_last=old)
    check_healed(world)


def switchover_waits_for_the_aof(seed: int) -> None:
    """A switchover changes nothing until the replica's AOF is complete."""
    world, shard_id, old, synced = _start_with_unfinished_rewrite(seed)
    request_switchover(world, shard_id)
    world.advance(NODE_TIMEOUT_MS)
    require(old.may_write, "S5: a switchover promoted a replica without a complete AOF")
    _finish_rewrites(world)
    request_switchover(world, shard_id)
    wait(world, lambda: synced.may_write, NODE_TIMEOUT_MS, "the AOF was complete")


def stopped_primary_waits_for_the_aof(seed: int) -> None:
    """A primary stops without a switchover. Its replica is promoted only once its AOF is complete."""
    world, _shard_id, old, synced = _start_with_unfinished_rewrite(seed)
    world.load_ms[old.incarnation.node_id] = FOREVER_MS
    world.is_idle = True
    world.restart_gracefully(old)
    wait(world, lambda: not old.is_alive, NODE_TIMEOUT_MS, "the primary was stopped")
    world.advance(2 * NODE_TIMEOUT_MS)
    require(not synced.is_primary, "S5: a planned stop promoted a replica without a complete AOF")
    _finish_rewrites(world)
    wait(world, lambda: synced.may_write, NODE_TIMEOUT_MS, "the AOF was complete")


def failed_disk_does_not_wait_for_the_aof(seed: int) -> None:
    """A primary that cannot write its files is replaced although the replica's AOF is incomplete."""
    world, _shard_id, old, synced = _start_with_unfinished_rewrite(seed)
    old.rejects_writes = True
    world.hosts[old.host_id].deliver_state(old)
    wait(world, lambda: synced.may_write, 2 * NODE_TIMEOUT_MS, "the primary's disk failed")


def promoted_replica_restarts_from_old_files(seed: int) -> None:
    """A crash promotes a node with an unfinished rewrite. All hosts then lose power, and the host with the
    newest files starts last.
    """
    world, _shard_id, old, synced = _start_with_unfinished_rewrite(seed)
    _crash_host(world, old, synced)
    _cut_all_power(world, until_last=old)
    check_healed(world)


def old_files_are_promoted_by_force(seed: int) -> None:
    """The shard reports the host that it waits for. If that host is given up, the old files are used."""
    world, shard_id, old, synced = _start_with_unfinished_rewrite(seed)
    files = world.files[synced.incarnation.node_id]
    _crash_host(world, old, synced)
    world.kill(synced.incarnation)
    world.advance(4 * NODE_TIMEOUT_MS)
    core = coordinator_of(world).core
    assert core is not None
    name = newest_cluster_map(world).display_names_by_id[old.incarnation.node_id]
    reason = core.shard_wait_reasons.get(shard_id)
    require(reason == f"the host of {name} to respond", f"the shard waits for {reason}")
    world.invariants.forced_shards.add(shard_id)
    on_coordinator(
        world, lambda core, now_ms: core.begin_switchover(shard_id, None, is_forced=True, now_ms=now_ms)
    )
    wait(world, lambda: world.primary(shard_id) is not None, NODE_TIMEOUT_MS, "the failover was forced")
    require(tuple(primary_of(world, shard_id).log[: len(files.log)]) == files.log, "the old data was dropped")


def power_cut_does_not_wait_for_a_former_primary(seed: int) -> None:
    """The primary's AOF is from the current epoch, so the shard starts without its other hosts."""
    world, shard_id, old, synced = _start_with_unfinished_rewrite(seed)
    _finish_rewrites(world)
    _crash_host(world, old, synced)
    for host_id in world.hosts:
        world.cut_power(host_id)
    _boot(world, skipped=old.host_id)
    wait(world, lambda: world.primary(shard_id) is not None, 3 * NODE_TIMEOUT_MS, "power was restored")


def port_keeps_writes_that_a_stalled_replica_lacks(seed: int) -> None:
    """On one host, a Redis port's primary crashes while its replica lags by less than a second."""
    world = start_cluster(seed, hosts=1, shards=1, has_aof=True, is_replicated=True)
    primary, replica = sorted(world.live_processes(), key=lambda each: not each.is_primary)
    replica.flap_interval_ms = FOREVER_MS
    world.advance(600)
    world.kill(primary.incarnation)
    replica.flap_interval_ms = 0.0
    replica.disconnect_from_primary()
    world.advance(NODE_TIMEOUT_MS)
    check_healed(world)


def port_keeps_writes_if_its_replica_has_no_aof_yet(seed: int) -> None:
    """On one host, a Redis port's primary crashes during its replica's rewrite. Then all nodes are killed."""
    world, _shard_id, old, _synced = _start_with_unfinished_rewrite(seed, hosts=1, is_replicated=True)
    world.load_ms[old.incarnation.node_id] = 1_000
    world.kill(old.incarnation)
    world.advance(600)
    for process in world.live_processes():
        world.kill(process.incarnation)
    world.advance(2 * NODE_TIMEOUT_MS)
    check_healed(world)


def _start_with_unfinished_rewrite(
    seed: int, rewrite_ms: float = FOREVER_MS, **options: object
) -> tuple[World, str, SimulatedNode, SimulatedNode]:
    """Return a world, its shard, the primary, and an in-sync replica that still has its files from before a
    long absence.
    """
    world = start_cluster(seed, shards=1, has_aof=True, **options)
    assert world.aof is not None
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    (replica,) = (each for each in world.processes_of(shard_id) if each is not primary)
    world.kill(replica.incarnation, restart=False)
    world.advance(3 * NODE_TIMEOUT_MS)
    world.aof.rewrite_ms[replica.incarnation.node_id] = rewrite_ms
    replica = world.start_node(replica.incarnation.node_id)
    wait(world, lambda: all_replicas_in_sync(world), NODE_TIMEOUT_MS, "the replica restarted")
    world.advance(100)
    return world, shard_id, primary, replica


def _finish_rewrites(world: World) -> None:
    assert world.aof is not None
    world.aof.rewrite_ms.clear()
    world.advance(300)


def _stop_host(world: World, replica: SimulatedNode) -> None:
    """Stop a replica and its host cleanly."""
    world.kill(replica.incarnation, restart=False)
    world.advance(500)
    world.cut_power(replica.host_id)


def _crash_host(world: World, primary: SimulatedNode, replica: SimulatedNode) -> None:
    world.cut_power(primary.host_id)
    wait(world, lambda: replica.may_write, 4 * NODE_TIMEOUT_MS, "the primary's host crashed")
    world.advance(2 * NODE_TIMEOUT_MS)


def _cut_all_power(world: World, *, until_last: SimulatedNode) -> None:
    """Cut the power of all hosts, and boot that of `until_last` long after the other hosts."""
    for host_id in world.hosts:
        world.cut_power(host_id)
    _boot(world, skipped=until_last.host_id)
    world.advance(5 * NODE_TIMEOUT_MS)
    _boot(world)


def _boot(world: World, skipped: str = "") -> None:
    for host in world.hosts.values():
        if host.core is None and host.host_id != skipped:
            host.start()
    for member in world.members.values():
        if member.host_id != skipped:
            world.restart(member.node_id)
