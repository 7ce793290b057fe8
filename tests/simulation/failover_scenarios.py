"""Failover scenarios: primaries that die, hang or are partitioned."""

from collections.abc import Iterable

from simulation.cluster_maps import identifier
from simulation.hosts import SimulatedHost
from simulation.runs import check_healed
from simulation.scenario_helpers import (
    CLUSTER_MAP_MESSAGES,
    coordinator_of,
    fail_over_by_partition,
    is_served,
    isolate,
    primary_of,
    request_switchover,
    require,
    start_cluster,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.peers import CommittedMap


def plain_port_loses_its_host(seed: int) -> None:
    """The host of a plain port's primary is partitioned. After the failover, all hosts route clients to the
    new primary.
    """
    world = start_cluster(seed, replicas=2, ack_replicas=1)
    shard_id = next(shard.shard_id for shard in world.cluster_map.shards if shard.plain_port)
    old = fail_over_by_partition(world, shard_id)
    new = primary_of(world, shard_id)
    require(
        new.accepts_plain_port and new.host_id != old.host_id,
        "L1: no other host accepts clients on the plain port",
    )

    def know_new_primary(hosts: Iterable[SimulatedHost]) -> bool:
        cluster_maps = [host.core.cluster_map for host in hosts if host.core is not None]
        return all(
            cluster_map.shards_by_id[shard_id].primary == new.incarnation for cluster_map in cluster_maps
        )

    others = [host for host in world.hosts.values() if host.host_id != old.host_id]
    wait(world, lambda: know_new_primary(others), 500, "the failover")
    world.network.cuts.clear()
    wait(world, lambda: know_new_primary(world.hosts.values()), NODE_TIMEOUT_MS, "the partition healed")
    require(not old.accepts_plain_port, "S8: the old primary still accepts clients on the plain port")
    check_healed(world)


def half_of_the_primaries_die(seed: int, shards: int = 50) -> None:
    """Valkey issues 2181 and 1018: after many primaries died at once, split votes left shards unavailable."""
    world = start_cluster(seed, hosts=5, shards=shards, pace=30.0)
    for shard in world.cluster_map.shards[::2]:
        world.kill(primary_of(world, shard.shard_id).incarnation)
    wait(world, lambda: is_served(world), 2 * NODE_TIMEOUT_MS, "half of the primaries died")
    check_healed(world)


def old_primary_returns(seed: int) -> None:
    """Valkey issue 974: a partitioned primary returned with an equal epoch, which caused a split brain."""
    world = start_cluster(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = fail_over_by_partition(world, shard_id)
    new = world.primary(shard_id)
    world.network.cuts.clear()
    world.advance(3_000)
    require(world.primary(shard_id) is new and not old.is_primary, "S3: the old primary became primary again")


def stale_cluster_map_is_delivered(seed: int) -> None:
    """Valkey issues 3468 and 753: stale messages pointed replicas at a dead primary or formed a replication
    cycle.
    """
    world = start_cluster(seed)
    old = world.cluster_map.shards[0]
    stale_message = CommittedMap(cluster_map=next(iter(world.hosts.values())).core.cluster_map)  # type: ignore[union-attr]
    world.kill(primary_of(world, old.shard_id).incarnation)
    world.advance(2_000)
    new = primary_of(world, old.shard_id)
    for host in world.hosts.values():
        host.receive(world.coordinator().host_id, stale_message)  # type: ignore[union-attr]
    world.advance(1_000)
    replicas = [each for each in world.processes_of(old.shard_id) if each is not new]
    require(
        all(replica.upstream_run_id == new.incarnation.run_id for replica in replicas),
        "L1: a replica does not replicate from the new primary",
    )


def primary_restarts_empty(seed: int) -> None:
    """Kafka KIP-966, and the Redis manual on primaries without persistence: the empty node became primary."""
    world = start_cluster(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    replica = next(each for each in world.processes_of(shard_id) if each is not primary)
    world.advance(2_000)
    world.save_files(replica)
    world.files.pop(primary.incarnation.node_id, None)
    saved_length = len(replica.log)
    for process in (replica, primary):
        world.kill(process.incarnation)
    wait(
        world, lambda: world.primary(shard_id) is not None, 3 * NODE_TIMEOUT_MS, "all nodes of the shard died"
    )
    require(len(primary_of(world, shard_id).log) >= saved_length, "S5: the empty node became primary")


def primary_dies_while_loading(seed: int) -> None:
    """The primary dies with its bus and crash-loops on its damaged files. A replica that kept running
    replaces it, but one that restarted from files of unknown age must wait.
    """
    require(
        _is_crash_looping_primary_replaced(seed, restarts_replica=False),
        "L1: an up-to-date replica keeps waiting for a crash-looping primary",
    )
    require(
        not _is_crash_looping_primary_replaced(seed, restarts_replica=True),
        "S5: a replica's files replaced those of the primary without a comparison",
    )


def _is_crash_looping_primary_replaced(seed: int, *, restarts_replica: bool) -> bool:
    world = start_cluster(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    host = world.hosts[primary.host_id]
    host.core = None
    for process in world.processes_of(shard_id) if restarts_replica else [primary]:
        world.save_files(process)
        world.kill(process.incarnation, restart=process is not primary)
    # The primary's exit went unobserved, because its bus was down.
    world.advance(10)
    host.start()
    assert host.core is not None
    for number in range(3 * NODE_TIMEOUT_MS // 200):
        incarnation = Incarnation(node_id=primary.incarnation.node_id, run_id=identifier("d", number))
        host.core.nodes.handle_started(incarnation, 1, unix_ms=0)
        host.run_core()
        world.advance(20)
        host.handle_exit(incarnation)
        world.advance(180)
    return world.primary(shard_id) is not None


def late_acknowledgement(seed: int) -> None:
    """The reason for fencing in BookKeeper, and Jepsen in 2013: a primary without a quorum kept acknowledging
    writes.
    """
    world = start_cluster(seed, replicas=2, ack_replicas=1)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    replicas = [each for each in world.processes_of(shard_id) if each is not primary]
    host = world.hosts[primary.host_id]
    # Its clock is frozen and its bus is down, so its lease never appears to expire.
    host.core, host.clock_offset, host.clock_rate, host.lease_unsafe_until = (
        None,
        host.now_ms,
        0.0,
        float("inf"),
    )
    wait(
        world,
        lambda: any(replica.fence_version for replica in replicas),
        3 * NODE_TIMEOUT_MS,
        "the primary's bus went down",
    )
    late = next(replica for replica in replicas if replica.fence_version)
    world.advance(1)
    # For a while, one replica does not learn the outcome of the failover.
    others = [other for other in world.hosts if other not in (primary.host_id, late.host_id)]
    world.network.cuts |= {(other, late.host_id) for other in others}
    world.advance(3 * NODE_TIMEOUT_MS)
    world.network.cuts.clear()
    wait(
        world,
        lambda: any(replica.may_write for replica in replicas),
        3 * NODE_TIMEOUT_MS,
        "the partition healed",
    )
    world.advance(1_000)


def slow_observer(seed: int) -> None:
    """HashiCorp's Lifeguard: a slow host accuses healthy ones. L2: no primary changes."""
    world = start_cluster(seed, hosts=5, has_witness=True)
    observer = list(world.hosts.values())[-1]
    primaries = {shard.shard_id: world.primary(shard.shard_id) for shard in world.cluster_map.shards}
    for round_number in range(12):
        observer.is_stopped, observer.disk_ms = round_number % 3 == 0, 400.0 if round_number % 3 == 1 else 3.0
        if round_number % 3 == 2:
            world.network.cuts |= {(other, observer.host_id) for other in world.hosts}
        world.advance(world.rng.uniform(500, 5_000))
        world.network.cuts.clear()
        observer.is_stopped = False
        observer.run_core()
        current = {shard.shard_id: world.primary(shard.shard_id) for shard in world.cluster_map.shards}
        require(current == primaries, "L2: a healthy primary was replaced")


def full_restart(seed: int) -> None:
    """A power failure of the whole cluster: startup must not deadlock on circular waits."""
    world = start_cluster(seed)
    for process in world.live_processes():
        world.save_files(process)
    for host in world.hosts.values():
        host.core = None
    for process in world.live_processes():
        world.kill(process.incarnation, restart=False)
    world.advance(1_000)
    for host in world.hosts.values():
        host.start()
    for member in world.cluster_map.members:
        world.restart(member.node_id)
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "all hosts restarted")


def newest_replica_is_partitioned(seed: int) -> None:
    """A primary restarts from old files while the replica with newer data is partitioned. Failover waits for
    the replica until the node timeout, however long it has been unreachable.
    """
    world = start_cluster(seed, hosts=2, node_timeout_ms=400)
    coordinator = coordinator_of(world)
    primaries = {shard.shard_id: primary_of(world, shard.shard_id) for shard in world.cluster_map.shards}
    shard_id, primary = next(pair for pair in primaries.items() if pair[1].host_id == coordinator.host_id)
    world.save_files(primary)
    files = world.files[primary.incarnation.node_id]
    world.advance(500)
    isolate(world, world.hosts[primary.host_id])
    world.advance(2_000)
    world.files[primary.incarnation.node_id] = files
    world.kill(primary.incarnation)
    wait(
        world,
        lambda: world.primary(shard_id) is not None,
        3_000,
        "the primary died while its replica was partitioned",
    )
    # Let the new primary write, because that is when the invariants check its data.
    world.advance(500)
    world.network.cuts.clear()
    check_healed(world)


def bus_dies_during_switchover(seed: int) -> None:
    """Redis's CLUSTER FAILOVER pauses writes with a timeout, so an isolated primary resumes when it
    expires.
    """
    world = start_cluster(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    request_switchover(world, shard_id)
    # A switchover completes within milliseconds.
    wait(world, lambda: primary.pause_version > 0, 1_000, "a switchover was requested", step_ms=0.5)
    # The primary's bus goes down, but its lease remains valid for a while.
    world.advance(2)
    world.hosts[primary.host_id].core = None
    world.advance(900)
    world.hosts[primary.host_id].start()
    check_healed(world)


def poison_command(seed: int) -> None:
    """A command crashes every server that runs it, and clients retry it. Failover must back off, or all nodes
    die in quick succession.
    """
    world = start_cluster(seed, replicas=2)
    shard_id = world.cluster_map.shards[0].shard_id
    killed: list[float] = []
    while world.timeline.now < 20_000:
        primary = world.primary(shard_id)
        if primary is not None:
            world.kill(primary.incarnation)
            killed.append(world.timeline.now)
        world.advance(20)
    require(len(killed) <= 6, f"L1: {len(killed)} processes of a shard died in 17 seconds")


def old_primary_hangs_when_partition_heals(seed: int) -> None:
    """A partitioned host returns while its old primary hangs, so that node learns late that it was
    replaced.
    """
    world = start_cluster(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = fail_over_by_partition(world, shard_id)
    old.is_stopped = True
    world.network.cuts.clear()
    world.advance(NODE_TIMEOUT_MS / 2)
    old.is_stopped = False
    world.advance(1_000)
    check_healed(world)


def old_primary_hangs_while_its_bus_restarts(seed: int) -> None:
    """Like `old_primary_hangs_when_partition_heals`, but the bus restarts and forgets which nodes have yet to
    step down.
    """
    world = start_cluster(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = fail_over_by_partition(world, shard_id)
    old.is_stopped = True
    world.network.cuts.clear()
    host = world.hosts[old.host_id]

    def has_learned() -> bool:
        return host.disk.acceptor_state.accepted.shards_by_id[shard_id].primary != old.incarnation

    wait(world, has_learned, NODE_TIMEOUT_MS / 2, "the partition healed")
    host.start()
    world.advance(NODE_TIMEOUT_MS / 2)
    old.is_stopped = False
    world.advance(1_000)
    check_healed(world)


def returning_host_misses_cluster_map(seed: int) -> None:
    """A partitioned host returns and is unfenced before it learns that its primaries were replaced."""
    world = start_cluster(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = fail_over_by_partition(world, shard_id)
    world.dropped_messages = {(old.host_id, kind) for kind in CLUSTER_MAP_MESSAGES}
    world.network.cuts.clear()
    world.advance(3_000)
    world.dropped_messages.clear()
    check_healed(world)


def only_lagging_replica_is_reachable(seed: int) -> None:
    """Kafka's unclean leader election: the replica that acknowledged the writes is unreachable, and the other
    one lags.
    """
    world = start_cluster(seed, replicas=2, ack_replicas=1)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    slow, fast = (each for each in world.processes_of(shard_id) if each is not primary)
    slow.is_slow = True
    world.advance(500)
    world.network.cuts |= {(primary.host_id, fast.host_id), (fast.host_id, primary.host_id)}
    world.advance(2 * NODE_TIMEOUT_MS)
    world.kill(primary.incarnation)
    world.advance(2 * NODE_TIMEOUT_MS)
    world.network.cuts.clear()
    check_healed(world)
