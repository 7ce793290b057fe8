"""Failover scenarios: primaries that die, hang or are partitioned."""

from collections.abc import Iterable

from simulation.charters import identifier
from simulation.hosts import SimulatedHost
from simulation.runs import check_healed
from simulation.staging import (
    NEWS_OF_CLUSTER_MAPS,
    coordinator_of,
    cut_off,
    demand,
    hand_over,
    is_served,
    primary_of,
    replace_owner,
    started,
    wait,
)
from simulation.world import NODE_TIMEOUT_MS

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.peers import CommittedMap


def plain_port_loses_its_host(seed: int) -> None:
    """The host of a plain port's primary is partitioned. After the failover, all hosts route clients to the
    new primary.
    """
    world = started(seed, replicas=2, ack_replicas=1)
    shard_id = next(shard.shard_id for shard in world.cluster_map.shards if shard.plain_port)
    old = replace_owner(world, shard_id)
    new = primary_of(world, shard_id)
    demand(new.accepts and new.host_id != old.host_id, "L1: no other host accepts clients on the plain port")

    def lead_there(hosts: Iterable[SimulatedHost]) -> bool:
        cluster_maps = [host.core.cluster_map for host in hosts if host.core is not None]
        return all(
            cluster_map.shards_by_id[shard_id].primary == new.incarnation for cluster_map in cluster_maps
        )

    others = [host for host in world.hosts.values() if host.host_id != old.host_id]
    wait(world, lambda: lead_there(others), 500, "the failover")
    world.network.cuts.clear()
    wait(world, lambda: lead_there(world.hosts.values()), NODE_TIMEOUT_MS, "the partition healed")
    demand(not old.accepts, "S8: the old primary still accepts clients on the plain port")
    check_healed(world)


def half_of_the_primaries(seed: int, shards: int = 50) -> None:
    """Valkey issues 2181 and 1018: after many primaries died at once, split votes left shards unavailable."""
    world = started(seed, hosts=5, shards=shards, pace=30.0)
    for shard in world.cluster_map.shards[::2]:
        world.kill(primary_of(world, shard.shard_id).incarnation)
    wait(world, lambda: is_served(world), 2 * NODE_TIMEOUT_MS, "half of the primaries died")
    check_healed(world)


def old_primary_returns(seed: int) -> None:
    """Valkey issue 974: a partitioned primary returned with an equal epoch, which caused a split brain."""
    world = started(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = replace_owner(world, shard_id)
    new = world.primary(shard_id)
    world.network.cuts.clear()
    world.pass_time(3_000)
    demand(world.primary(shard_id) is new and not old.leads, "S3: the old primary became primary again")


def stale_news(seed: int) -> None:
    """Valkey issues 3468 and 753: stale messages pointed replicas at a dead primary or formed a replication
    cycle.
    """
    world = started(seed)
    old = world.cluster_map.shards[0]
    news = CommittedMap(cluster_map=next(iter(world.hosts.values())).core.cluster_map)  # type: ignore[union-attr]
    world.kill(primary_of(world, old.shard_id).incarnation)
    world.pass_time(2_000)
    new = primary_of(world, old.shard_id)
    for host in world.hosts.values():
        host.receive(world.coordinator().host_id, news)  # type: ignore[union-attr]
    world.pass_time(1_000)
    replicas = [each for each in world.copies_of(old.shard_id) if each is not new]
    demand(
        all(replica.follows == new.incarnation.run_id for replica in replicas),
        "L1: a replica does not replicate from the new primary",
    )


def last_copy_restarts(seed: int) -> None:
    """Kafka KIP-966, and the Redis manual on primaries without persistence: the empty node became primary."""
    world = started(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    replica = next(each for each in world.copies_of(shard_id) if each is not primary)
    world.pass_time(2_000)
    world.save_files(replica)
    world.files.pop(primary.incarnation.node_id, None)
    known = len(replica.log)
    for process in (replica, primary):
        world.kill(process.incarnation)
    wait(
        world, lambda: world.primary(shard_id) is not None, 3 * NODE_TIMEOUT_MS, "all nodes of the shard died"
    )
    demand(len(primary_of(world, shard_id).log) >= known, "S5: the empty node became primary")


def primary_dies_while_loading(seed: int) -> None:
    """All nodes of a shard die, as in a power failure, and the primary crash-loops on its damaged files."""
    world = started(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    host = world.hosts[primary.host_id]
    host.core = None
    for process in world.copies_of(shard_id):
        world.save_files(process)
        world.kill(process.incarnation, restart=process is not primary)
    # The primary's exit went unobserved, because its bus was down.
    world.pass_time(10)
    host.start()
    assert host.core is not None
    for number in range(3 * NODE_TIMEOUT_MS // 200):
        incarnation = Incarnation(node_id=primary.run.node_id, run_id=identifier("d", number))
        host.core.nodes.handle_started(incarnation, 1, unix_ms=0)
        host.act()
        world.pass_time(20)
        host.see_end(incarnation)
        world.pass_time(180)
    demand(
        world.primary(shard_id) is not None,
        "L1: an up-to-date replica keeps waiting for a crash-looping primary",
    )


def late_acknowledgement(seed: int) -> None:
    """The reason for fencing in BookKeeper, and Jepsen in 2013: a primary without a quorum kept acknowledging
    writes.
    """
    world = started(seed, replicas=2, ack_replicas=1)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    replicas = [each for each in world.copies_of(shard_id) if each is not primary]
    host = world.hosts[primary.host_id]
    # Its clock is frozen and its bus is down, so its lease never appears to expire.
    host.core, host.clock_offset, host.clock_rate, host.wrong_until = None, host.now_ms, 0.0, float("inf")
    wait(
        world,
        lambda: any(replica.sealed for replica in replicas),
        3 * NODE_TIMEOUT_MS,
        "the primary's bus went down",
    )
    late = next(replica for replica in replicas if replica.sealed)
    world.pass_time(1)
    # For a while, one replica does not learn the outcome of the failover.
    others = [other for other in world.hosts if other not in (primary.host_id, late.host_id)]
    world.network.cuts |= {(other, late.host_id) for other in others}
    world.pass_time(3 * NODE_TIMEOUT_MS)
    world.network.cuts.clear()
    wait(
        world,
        lambda: any(replica.may_write for replica in replicas),
        3 * NODE_TIMEOUT_MS,
        "the partition healed",
    )
    world.pass_time(1_000)


def slow_observer(seed: int) -> None:
    """HashiCorp's Lifeguard: a slow host accuses healthy ones. L2: no primary changes."""
    world = started(seed, hosts=5, has_witness=True)
    observer = list(world.hosts.values())[-1]
    primaries = {shard.shard_id: world.primary(shard.shard_id) for shard in world.cluster_map.shards}
    for what in range(12):
        observer.is_stopped, observer.disk_ms = what % 3 == 0, 400.0 if what % 3 == 1 else 3.0
        if what % 3 == 2:
            world.network.cuts |= {(other, observer.host_id) for other in world.hosts}
        world.pass_time(world.rng.uniform(500, 5_000))
        world.network.cuts.clear()
        observer.is_stopped = False
        observer.act()
        now = {shard.shard_id: world.primary(shard.shard_id) for shard in world.cluster_map.shards}
        demand(now == primaries, "L2: a healthy primary was replaced")


def full_restart(seed: int) -> None:
    """A power failure of the whole cluster: startup must not deadlock on circular waits."""
    world = started(seed)
    for process in world.living():
        world.save_files(process)
    for host in world.hosts.values():
        host.core = None
    for process in world.living():
        world.kill(process.incarnation, restart=False)
    world.pass_time(1_000)
    for host in world.hosts.values():
        host.start()
    for member in world.cluster_map.members:
        world.restart(member.node_id)
    wait(world, lambda: is_served(world), 4 * NODE_TIMEOUT_MS, "all hosts restarted")


def newest_replica_is_partitioned(seed: int) -> None:
    """A primary restarts from old files while the replica with newer data is partitioned. Failover waits for
    the replica until the node timeout, however long it has been unreachable.
    """
    world = started(seed, hosts=2, node_timeout_ms=400)
    here = coordinator_of(world)
    primaries = {shard.shard_id: primary_of(world, shard.shard_id) for shard in world.cluster_map.shards}
    shard_id, primary = next(pair for pair in primaries.items() if pair[1].host_id == here.host_id)
    world.save_files(primary)
    files = world.files[primary.incarnation.node_id]
    world.pass_time(500)
    cut_off(world, world.hosts[primary.host_id])
    world.pass_time(2_000)
    world.files[primary.incarnation.node_id] = files
    world.kill(primary.incarnation)
    wait(
        world,
        lambda: world.primary(shard_id) is not None,
        3_000,
        "the primary died while its replica was partitioned",
    )
    # Let the new primary write, because that is when the invariants check its data.
    world.pass_time(500)
    world.network.cuts.clear()
    check_healed(world)


def pause_outlasts_hand_over(seed: int) -> None:
    """Redis's CLUSTER FAILOVER pauses writes with a timeout, so an isolated primary resumes when it
    expires.
    """
    world = started(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    hand_over(world, shard_id)
    # A switchover completes within milliseconds.
    wait(world, lambda: primary.paused > 0, 1_000, "a switchover was requested", step_ms=0.5)
    # The primary's bus goes down, but its lease remains valid for a while.
    world.pass_time(2)
    world.hosts[primary.host_id].core = None
    world.pass_time(900)
    world.hosts[primary.host_id].start()
    check_healed(world)


def deadly_command(seed: int) -> None:
    """A command crashes every server that runs it, and clients retry it. Failover must back off, or all nodes
    die in quick succession.
    """
    world = started(seed, replicas=2)
    shard_id = world.cluster_map.shards[0].shard_id
    killed: list[float] = []
    while world.timeline.now < 20_000:
        primary = world.primary(shard_id)
        if primary is not None:
            world.kill(primary.incarnation)
            killed.append(world.timeline.now)
        world.pass_time(20)
    demand(len(killed) <= 6, f"L1: {len(killed)} processes of a shard died in 17 seconds")


def old_primary_hangs_when_partition_heals(seed: int) -> None:
    """A partitioned host returns while its old primary hangs, so that node learns late that it was
    replaced.
    """
    world = started(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = replace_owner(world, shard_id)
    old.is_stopped = True
    world.network.cuts.clear()
    world.pass_time(NODE_TIMEOUT_MS / 2)
    old.is_stopped = False
    world.pass_time(1_000)
    check_healed(world)


def old_primary_hangs_while_its_bus_restarts(seed: int) -> None:
    """Like `old_primary_hangs_when_partition_heals`, but the bus restarts and forgets which nodes have yet to step down."""
    world = started(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = replace_owner(world, shard_id)
    old.is_stopped = True
    world.network.cuts.clear()
    host = world.hosts[old.host_id]

    def has_learned() -> bool:
        return host.disk.acceptor_state.accepted.shards_by_id[shard_id].primary != old.incarnation

    wait(world, has_learned, NODE_TIMEOUT_MS / 2, "the partition healed")
    host.start()
    world.pass_time(NODE_TIMEOUT_MS / 2)
    old.is_stopped = False
    world.pass_time(1_000)
    check_healed(world)


def lease_before_news(seed: int) -> None:
    """A partitioned host returns and is unfenced before it learns that its primaries were replaced."""
    world = started(seed)
    shard_id = world.cluster_map.shards[0].shard_id
    old = replace_owner(world, shard_id)
    world.lost = {(old.host_id, kind) for kind in NEWS_OF_CLUSTER_MAPS}
    world.network.cuts.clear()
    world.pass_time(3_000)
    world.lost.clear()
    check_healed(world)


def only_lagging_replica_is_reachable(seed: int) -> None:
    """Kafka's unclean leader election: the replica that acknowledged the writes is unreachable, and the other
    one lags.
    """
    world = started(seed, replicas=2, ack_replicas=1)
    shard_id = world.cluster_map.shards[0].shard_id
    primary = primary_of(world, shard_id)
    slow, quick = (each for each in world.copies_of(shard_id) if each is not primary)
    slow.is_slow = True
    world.pass_time(500)
    world.network.cuts |= {(primary.host_id, quick.host_id), (quick.host_id, primary.host_id)}
    world.pass_time(2 * NODE_TIMEOUT_MS)
    world.kill(primary.incarnation)
    world.pass_time(2 * NODE_TIMEOUT_MS)
    world.network.cuts.clear()
    check_healed(world)
