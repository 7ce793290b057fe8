"""Scenarios in which a fault interrupts a slot migration."""

from collections.abc import Callable, Sequence

from simulation.exports import WRITTEN_SLOTS
from simulation.faults import FaultInjector
from simulation.processes import SimulatedNode
from simulation.runs import check_healed
from simulation.scenario_helpers import (
    coordinator_of,
    isolate,
    on_coordinator,
    primary_of,
    request_switchover,
    start_cluster,
)
from simulation.world import World

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import compress_to_ranges


def failover_during_migration(seed: int) -> None:
    """Valkey issue 2724: a replica is promoted during a migration and claims slots whose keys were already
    deleted.
    """
    for name in DISRUPTIONS:
        world = start_cluster(seed)
        first, second = (shard.shard_id for shard in world.cluster_map.shards[:2])
        faults = FaultInjector(world)
        source, target = primary_of(world, first), primary_of(world, second)
        _begin_migration(world, first, second, WRITTEN_SLOTS[1:4])
        _begin_migration(world, second, first, WRITTEN_SLOTS[-2:])
        world.advance(world.rng.uniform(0, 250))
        victim = world.rng.choice((source, target))
        DISRUPTIONS[name](world, victim)
        world.advance(world.rng.uniform(0, 1_000))
        faults.heal_all()
        check_healed(world)
        # Long enough for clients to write to every slot.
        world.advance(2_000)


def _kill(world: World, process: SimulatedNode) -> None:
    world.kill(process.incarnation)


def _stop(_world: World, process: SimulatedNode) -> None:
    process.is_stopped = True


def _cut_host_off(world: World, process: SimulatedNode) -> None:
    isolate(world, world.hosts[process.host_id])


def _kill_coordinator(world: World, _process: SimulatedNode) -> None:
    coordinator_of(world).core = None


def _switch_over(world: World, process: SimulatedNode) -> None:
    assert process.shard is not None
    request_switchover(world, process.shard.shard_id)


DISRUPTIONS: dict[str, Callable[[World, SimulatedNode], None]] = {
    "killed": _kill,
    "stopped": _stop,
    "cut off": _cut_host_off,
    "coordinator killed": _kill_coordinator,
    "switchover": _switch_over,
}
"""Faults to inject at the source or the target primary during the migration."""


def _begin_migration(world: World, source: str, target: str, slots: Sequence[int]) -> None:
    transfer = Transfer(source=source, target=target, slots=compress_to_ranges(slots))
    on_coordinator(world, lambda core, now_ms: core.begin_migration(transfer, now_ms=now_ms))
