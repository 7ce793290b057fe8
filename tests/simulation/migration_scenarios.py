"""Scenarios in which a fault interrupts a slot migration."""

from collections.abc import Callable, Sequence

from simulation.exports import SLOTS
from simulation.faults import Faults
from simulation.processes import Process
from simulation.runs import check_healed
from simulation.staging import coordinator_of, cut_off, hand_over, have_coordinator, primary_of, started
from simulation.world import World

from pycluster.cluster.map.rebalancing import Transfer
from pycluster.cluster.slots import compress


def migration_meets_promotion(seed: int) -> None:
    """Valkey issue 2724: a replica is promoted during a migration and claims slots whose keys were already
    deleted.
    """
    for name in HARMS:
        world = started(seed)
        first, second = (shard.shard_id for shard in world.cluster_map.shards[:2])
        faults = Faults(world)
        source, target = primary_of(world, first), primary_of(world, second)
        _move(world, first, second, SLOTS[1:4])
        _move(world, second, first, SLOTS[-2:])
        world.pass_time(world.rng.uniform(0, 250))
        end = world.rng.choice((source, target))
        HARMS[name](world, end)
        world.pass_time(world.rng.uniform(0, 1_000))
        faults.end()
        check_healed(world)
        # Long enough for clients to write to every slot.
        world.pass_time(2_000)


def _kill(world: World, process: Process) -> None:
    world.kill(process.incarnation)


def _stop(_world: World, process: Process) -> None:
    process.is_stopped = True


def _cut_host_off(world: World, process: Process) -> None:
    cut_off(world, world.hosts[process.host_id])


def _replace_coordinator(world: World, _process: Process) -> None:
    coordinator_of(world).core = None


def _hand_over(world: World, process: Process) -> None:
    assert process.shard is not None
    hand_over(world, process.shard.shard_id)


HARMS: dict[str, Callable[[World, Process], None]] = {
    "killed": _kill,
    "stopped": _stop,
    "cut off": _cut_host_off,
    "coordinator killed": _replace_coordinator,
    "switchover": _hand_over,
}
"""Faults to inject at the source or the target primary during the migration."""


def _move(world: World, source: str, target: str, slots: Sequence[int]) -> None:
    transfer = Transfer(source=source, target=target, slots=compress(slots))
    have_coordinator(world, lambda core, now_ms: core.begin_migration(transfer, now_ms=now_ms))
