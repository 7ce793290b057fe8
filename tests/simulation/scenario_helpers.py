"""Helpers for scenarios: start a cluster, inject faults, wait for conditions and check them."""

from collections.abc import Callable

from simulation.hosts import SimulatedHost
from simulation.invariants import InvariantViolationError
from simulation.processes import SimulatedNode
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.peers import Accept, AcceptDelta, CommittedDelta, CommittedMap, Prepare

CLUSTER_MAP_MESSAGES = (Accept, AcceptDelta, CommittedDelta, CommittedMap, Prepare)


def start_cluster(seed: int, **options: object) -> World:
    """Return a started cluster in which all slots are served. `options` are passed to :class:`World`."""
    world = World(seed, **options)  # type: ignore[arg-type]
    world.run_until(3_000)
    require(is_served(world), "L1: the cluster did not start")
    return world


def is_served(world: World) -> bool:
    """Whether every shard has a primary that accepts writes."""
    return all(world.primary(shard.shard_id) is not None for shard in world.cluster_map.shards)


def all_replicas_in_sync(world: World) -> bool:
    """Whether every replica is in its shard's in-sync set."""
    cluster_map = newest_cluster_map(world)
    return all(
        len(shard.in_sync_set) == len(cluster_map.members_by_shard[shard.shard_id]) - 1
        for shard in cluster_map.shards
    )


def newest_cluster_map(world: World) -> ClusterMap:
    """Return the newest cluster map that any host has adopted."""
    return max(
        (host.core.cluster_map for host in world.hosts.values() if host.core), key=lambda each: each.version
    )


def coordinator_of(world: World) -> SimulatedHost:
    """Return the current coordinator, which must exist."""
    host = world.coordinator()
    assert host is not None
    return host


def on_coordinator(world: World, action: Callable[[Host, int], object]) -> None:
    """Call `action` with the coordinator's core and its current time, then execute the resulting steps."""
    host = coordinator_of(world)
    assert host.core is not None
    action(host.core, host.now_ms)
    host.run_core()


def request_switchover(world: World, shard_id: str) -> None:
    """Request a switchover of a shard."""
    on_coordinator(world, lambda core, now_ms: core.begin_switchover(shard_id, None, now_ms=now_ms))


def fail_over_by_partition(world: World, shard_id: str) -> SimulatedNode:
    """Partition the host of a shard's primary and wait for the failover; return the old primary."""
    old = primary_of(world, shard_id)
    isolate(world, world.hosts[old.host_id])
    wait(
        world,
        lambda: world.primary(shard_id) not in (None, old),
        3 * NODE_TIMEOUT_MS,
        "the primary was partitioned",
    )
    return old


def primary_of(world: World, shard_id: str) -> SimulatedNode:
    """Return a shard's primary, which must exist."""
    primary = world.primary(shard_id)
    assert primary is not None
    return primary


def isolate(world: World, host: SimulatedHost) -> None:
    """Partition `host` from all other hosts, in both directions."""
    for other in world.hosts:
        if other != host.host_id:
            world.network.cuts |= {(other, host.host_id), (host.host_id, other)}


def wait(
    world: World, condition: Callable[[], bool], timeout_ms: float, after: str, *, step_ms: float = 5
) -> None:
    """Advance time until `condition` returns true; raise `InvariantViolationError` if that takes longer than
    `timeout_ms`.
    """
    end_ms = world.timeline.now + timeout_ms
    while not condition():
        require(world.timeline.now < end_ms, f"L1: timed out {timeout_ms} ms after {after}")
        world.advance(step_ms)


def require(condition: bool, message: str) -> None:
    """Raise `InvariantViolationError` with the message `message` unless `condition` is true."""
    if not condition:
        raise InvariantViolationError(message)
