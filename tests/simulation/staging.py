"""What scenarios have in common: a cluster that has started, and what is waited for and demanded."""

from collections.abc import Callable

from simulation.hosts import SimulatedHost
from simulation.invariants import BrokenRuleError
from simulation.processes import Process
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.host import Host
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.messages.peers import Accept, AcceptDelta, CommittedDelta, CommittedMap, Prepare

NEWS_OF_CLUSTER_MAPS = (Accept, AcceptDelta, CommittedDelta, CommittedMap, Prepare)


def started(seed: int, **options: object) -> World:
    """A cluster in which all slots are served; options are those of :class:`World`."""
    world = World(seed, **options)  # type: ignore[arg-type]
    world.run(3_000)
    demand(is_served(world), "L1: the cluster has not started")
    return world


def is_served(world: World) -> bool:
    """Whether each shard has an owner."""
    return all(world.owner(shard.shard_id) is not None for shard in world.cluster_map.shards)


def has_copies(world: World) -> bool:
    """Whether a copy counts for each node of a shard but its owner."""
    cluster_map = newest_cluster_map(world)
    return all(
        len(shard.in_sync_set) == len(cluster_map.members_by_shard[shard.shard_id]) - 1
        for shard in cluster_map.shards
    )


def newest_cluster_map(world: World) -> ClusterMap:
    """The newest version that a host follows."""
    return max(
        (host.core.cluster_map for host in world.hosts.values() if host.core), key=lambda each: each.version
    )


def coordinator_of(world: World) -> SimulatedHost:
    """The host that decides."""
    host = world.coordinator()
    assert host is not None
    return host


def have_coordinator(world: World, do: Callable[[Host, int], object]) -> None:
    """Have the host that decides do something; it gets its core and the time."""
    host = coordinator_of(world)
    assert host.core is not None
    do(host.core, host.now_ms)
    host.act()


def hand_over(world: World, shard_id: str) -> None:
    """Ask for a planned change of a shard's owner."""
    have_coordinator(world, lambda core, now_ms: core.begin_handover(shard_id, None, now_ms=now_ms))


def replace_owner(world: World, shard_id: str) -> Process:
    """Cut a shard's owner off with its host until another process leads; returns the old one."""
    old = owner_of(world, shard_id)
    cut_off(world, world.hosts[old.host_id])
    wait(world, lambda: world.owner(shard_id) not in (None, old), 3 * NODE_TIMEOUT_MS, "an owner was cut off")
    return old


def owner_of(world: World, shard_id: str) -> Process:
    """The process that leads a shard."""
    owner = world.owner(shard_id)
    assert owner is not None
    return owner


def cut_off(world: World, host: SimulatedHost) -> None:
    """Nothing gets from this host to the others, nor back."""
    for other in world.hosts:
        if other != host.host_id:
            world.network.cuts |= {(other, host.host_id), (host.host_id, other)}


def wait(world: World, is_so: Callable[[], bool], most_ms: float, after: str, *, step_ms: float = 5) -> None:
    """Let time pass until something is so; raises BrokenRuleError if that takes longer than ``most_ms``."""
    end_ms = world.timeline.now + most_ms
    while not is_so():
        demand(world.timeline.now < end_ms, f"L1: nothing has happened {most_ms} ms after {after}")
        world.pass_time(step_ms)


def demand(is_so: bool, otherwise: str) -> None:
    """Raise BrokenRuleError with this text if it is not so."""
    if not is_so:
        raise BrokenRuleError(otherwise)
