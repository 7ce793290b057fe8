"""A simulated cluster whose hosts are in availability zones, and the faults that affect a whole zone."""

from collections.abc import Sequence

from simulation.hosts import SimulatedHost
from simulation.scenario_helpers import newest_cluster_map, wait
from simulation.world import World

from pycluster.cluster.map.cluster_map import ShardRecord

SETTLE_MS = 10_000
"""Time allowed for the labels, the voters and the in-sync sets to settle."""


def start_zoned_cluster(seed: int, zones: Sequence[str], **options: object) -> World:
    """Return a settled cluster with one host for each item of `zones`. `options` are passed to `World`.

    The nodes of shard `n` are on consecutive hosts, starting with host `n`.
    """
    world = World(seed, hosts=len(zones), **options)  # type: ignore[arg-type]
    for host, zone in zip(world.hosts.values(), zones, strict=True):
        host.zone = zone
        host.start()
    world.run_until(SETTLE_MS)
    return world


def hosts_in(world: World, zone: str) -> list[SimulatedHost]:
    """Return the hosts of a zone."""
    return [host for host in world.hosts.values() if host.zone == zone]


def kill_zone(world: World, zone: str) -> None:
    """Cut the power of all hosts in a zone."""
    partition_zone(world, zone)
    for host in hosts_in(world, zone):
        host.core = None
        for process in world.live_processes(host.host_id):
            world.kill(process.incarnation, restart=False)


def partition_zone(world: World, zone: str) -> None:
    """Partition a zone from the other zones. Its hosts still reach each other."""
    inside = {host.host_id for host in hosts_in(world, zone)}
    for outside in world.hosts.keys() - inside:
        world.network.cuts |= {pair for each in inside for pair in ((each, outside), (outside, each))}


def restore_zone(world: World, zone: str) -> None:
    """Reconnect a zone, and boot its hosts if they are off."""
    world.network.cuts.clear()
    for host in hosts_in(world, zone):
        if host.core is None:
            host.start()
    for node_id in world.members:
        world.restart(node_id)


def wait_for_writes(world: World, timeout_ms: float, *, lost_zone: str | None = None) -> float:
    """Wait until every shard has completed a new write outside `lost_zone`. Return the elapsed time."""
    start_ms, earlier = world.timeline.now, max(world.accepted_by)

    def has_new_write(shard: ShardRecord) -> bool:
        primary = world.process(shard.primary)
        if primary is None or world.hosts[primary.host_id].zone == lost_zone or not primary.may_write:
            return False
        done = primary.log[: primary.confirmed_offset] if world.ack_replicas else primary.log
        return bool(done) and isinstance(done[-1], int) and done[-1] > earlier

    wait(world, lambda: all(map(has_new_write, newest_cluster_map(world).shards)), timeout_ms, "the fault")
    return world.timeline.now - start_ms
