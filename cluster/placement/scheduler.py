"""Chooses the next steps towards the goals of a plan.

The order limits the data that is copied. A shard gives up its surplus slots before a new replica syncs with
it, and a new shard receives slots only when it has all its nodes. Primaries are balanced last.
"""

from collections.abc import Collection, Iterable

import attrs

from pycluster.cluster.map.placement import Goals
from pycluster.cluster.placement.layout import (
    FILL_MAX,
    Layout,
    Node,
    Redundancy,
    Shard,
    capacity_of,
    may_replicate,
)
from pycluster.cluster.placement.primaries import spread_primaries
from pycluster.cluster.placement.progress import Target, find_targets
from pycluster.cluster.placement.steps import (
    Disband,
    MoveSlots,
    Promote,
    Release,
    Replicate,
    Step,
    StepKey,
    key_of,
    shard_ids_of,
)
from pycluster.cluster.slots import SlotRange
from pycluster.cluster.view import ShardId

STEPS_MAX = 4
"""The limit on concurrent steps, including the full syncs that earlier steps have started."""
BATCH_SLOTS = 1_024
"""The limit on the slots of one migration. The source frees its memory after each."""
FULL_FILL_MAX = 0.98
"""A shard may be filled to this fraction of its capacity if the source of the slots is fuller still."""
SHARE_TOLERANCE = 0.05
"""A shard that has no room for this last fraction of its share of the slots counts as balanced."""
NO_ROOM_HINT = "join another host, raise the memory limits or delete data"


@attrs.frozen
class Schedule:
    """The steps to start now.

    Attributes:
        is_waiting: Further steps depend on a step or sync in progress, or on a shard that is on hold.
        obstacle: Why the goals cannot be reached; only set if there is nothing to do or to wait for.
    """

    steps: tuple[Step, ...]
    is_waiting: bool = False
    obstacle: str = ""


def schedule_steps(
    layout: Layout,
    goals: Goals,
    *,
    running: Collection[Step] = (),
    on_hold: Collection[ShardId] = (),
    refused: Collection[StepKey] = (),
) -> Schedule:
    """Return the next steps. They involve no shard that is `on_hold` or part of a `running` step.

    A step in `refused` is replaced by an alternative. Without one, the plan waits to retry the step.
    """
    return _Scheduler(layout, goals, running, on_hold, refused).run()


class _Scheduler:
    def __init__(
        self,
        layout: Layout,
        goals: Goals,
        running: Collection[Step],
        on_hold: Collection[ShardId],
        refused: Collection[StepKey],
    ) -> None:
        self._layout = layout
        self._goals = goals
        self._refused = refused
        self._has_skipped = False
        self._targets = find_targets(layout, goals)
        self._dissolving = sorted(
            (shard for shard in layout.shards if shard.slots and shard.shard_id not in self._targets),
            key=lambda shard: shard.slots_count,
        )
        syncing = [
            target.shard.shard_id
            for target in self._targets.values()
            if any(node in target.nodes and not node.is_synced for node in target.shard.running_nodes)
        ]
        self._locked = {*on_hold, *syncing, *(each for step in running for each in shard_ids_of(step))}
        self._steps_max = STEPS_MAX - len(running) - len(syncing)
        self._steps: list[Step] = []
        self._is_waiting = bool(running or syncing)

    def run(self) -> Schedule:
        self._free_nodes()
        additions = self._additions()
        deferred = [
            step for step in additions if self._should_shrink_first(self._targets[step.target.shard_id])
        ]
        self._start(step for step in additions if step not in deferred)
        self._balance_slots({step.target.shard_id for step in deferred})
        if self._is_idle:
            # No new shard can take slots before one of these replicas has freed a node for it.
            self._start(sorted(deferred, key=self._first_goal_served)[:1])
        if self._is_idle:
            self._overfill()
        self._is_waiting |= self._has_skipped
        if self._is_idle:
            self._start(spread_primaries(self._layout))
        self._is_waiting |= self._has_skipped
        return Schedule(tuple(self._steps), self._is_waiting, self._obstacle() if self._is_idle else "")

    @property
    def _is_idle(self) -> bool:
        return not self._steps and not self._is_waiting

    def _start(self, steps: Iterable[Step]) -> None:
        """Schedule each step that the locks and the limit allow."""
        for step in filter(self._may_try, steps):
            if len(self._steps) < self._steps_max and self._locked.isdisjoint(shard_ids_of(step)):
                self._steps.append(step)
                self._locked |= shard_ids_of(step)
            else:
                self._is_waiting = True

    def _may_try(self, step: Step) -> bool:
        """Return False for a refused step, and record that the plan still needs it."""
        is_refused = key_of(step) in self._refused
        self._has_skipped |= is_refused
        return not is_refused

    # Nodes

    def _free_nodes(self) -> None:
        for shard in self._layout.shards:
            if (target := self._targets.get(shard.shard_id)) is not None:
                self._release(shard, target.surplus_nodes, Redundancy.of(target.nodes))
            elif not shard.holds_data and len(shard.nodes) > 1:
                self._start([Disband(shard)])
        # A port's replica cannot return to its shard, so it leaves only when the drain is certain to finish.
        if not any(
            node.is_leaving for shard in self._layout.shards if shard.slots for node in shard.running_nodes
        ):
            for shard in self._layout.shards:
                if shard.plain_port:
                    self._release(
                        shard, [node for node in shard.nodes if node.is_leaving], self._layout.required
                    )

    def _release(self, shard: Shard, surplus: Collection[Node], goal: Redundancy) -> None:
        """Release one of the `surplus` nodes if the others provide the redundancy without it."""
        if not surplus or not shard.primary.is_synced:
            return
        floor = Redundancy.of(shard.running_nodes).capped(goal._replace(copies=self._layout.copies))
        for node in sorted(surplus, key=lambda each: (each is shard.primary, each.is_synced)):
            others = [each for each in shard.synced_nodes if each is not node]
            if len(others) <= self._layout.ack_replicas or not Redundancy.of(others).covers(floor):
                continue
            if node is not shard.primary:
                self._start([Release(shard, node)])
                return
            if staying := [
                each for each in others if each not in surplus and self._may_try(Promote(shard, each))
            ]:
                self._start([Promote(shard, max(staying, key=lambda each: each.is_promotable))])
                return

    def _additions(self) -> list[Replicate]:
        """Return a step for each spare that a shard lacks, shards with the fewest copies first."""
        targets = sorted(self._targets.values(), key=lambda each: len(each.shard.synced_nodes))
        return [
            Replicate(source, target.shard)
            for target in targets
            for node in target.missing_nodes
            for source in (self._layout.shards_by_node[node.node_id],)
            if len(source.nodes) == 1 and not source.holds_data
            if may_replicate(node, target.shard, self._layout.copies)
        ]

    def _should_shrink_first(self, target: Target) -> bool:
        is_protected = Redundancy.of(target.shard.synced_nodes).covers(Redundancy.of(target.nodes))
        return is_protected and target.surplus_slots > 0

    def _first_goal_served(self, step: Replicate) -> int:
        """Return the index of the first goal that needs a node which `step` makes redundant."""
        freed = {node.node_id for node in self._targets[step.target.shard_id].surplus_nodes}
        goals = self._goals.shards
        return next((index for index, goal in enumerate(goals) if freed.intersection(goal.nodes)), len(goals))

    # Slots

    def _balance_slots(self, awaiting_replica: Collection[ShardId]) -> None:
        targets = self._targets.values()
        donors = [(target.shard, target.surplus_slots) for target in targets if target.surplus_slots > 0]
        # While shards lack nodes, empty one dissolving shard at a time, so that its nodes are free soon.
        dissolving = self._dissolving[:1] if any(each.missing_nodes for each in targets) else self._dissolving
        urgent = [(shard, shard.slots_count) for shard in dissolving]
        urgent += [each for each in donors if each[0].shard_id in awaiting_replica]
        recipients = [target for target in targets if target.surplus_slots < 0 and target.is_complete]
        for sources in (urgent, sorted(donors, key=lambda each: -each[1])):
            is_possible = False
            for target in recipients:
                moves = (
                    self._move(shard, target, min(count, -target.surplus_slots)) for shard, count in sources
                )
                for move in filter(None, moves):
                    is_possible = True
                    self._start([move])
                    if target.shard.shard_id in self._locked or len(self._steps) >= self._steps_max:
                        break
            if is_possible:
                return

    def _overfill(self) -> None:
        """Move slots of a dissolving shard to a shard that is incomplete or already has its share."""
        targets = sorted(self._targets.values(), key=lambda each: (not each.is_complete, each.surplus_slots))
        for shard in self._dissolving:
            for target in targets:
                floor = Redundancy.of(shard.synced_nodes).capped(Redundancy.of(target.nodes))
                is_protected = Redundancy.of(target.shard.synced_nodes).covers(floor)
                if is_protected and (move := self._move(shard, target, shard.slots_count)) is not None:
                    self._start([move])
                    return

    def _move(self, source: Shard, target: Target, slots_count: int) -> MoveSlots | None:
        """Return a migration of up to `slots_count` slots, or None if the target cannot take any."""
        copies = len(target.shard.synced_nodes)
        if copies < min(len(source.synced_nodes), self._layout.copies):
            return None
        # A shard that cannot acknowledge writes takes slots only if the source cannot either, and only to
        # free the nodes that will become its replicas.
        lacks_acks = copies <= self._layout.ack_replicas
        if lacks_acks and (copies < len(source.running_nodes) or len(target.nodes) <= copies):
            return None
        capacity = capacity_of((*target.nodes, *target.shard.running_nodes))
        source_fill = source.data_bytes / max(source.capacity_bytes, 1)
        room = capacity * min(max(FILL_MAX, source_fill), FULL_FILL_MAX) - target.shard.data_bytes
        fitting = int(room * source.slots_count / max(source.data_bytes, 1))
        if (count := min(slots_count, fitting, BATCH_SLOTS)) <= 0 or not source.primary.is_synced:
            return None
        slots, bytes_max = _last_slots(source, count), capacity - target.shard.data_bytes
        move = MoveSlots(source, target.shard, slots, bytes_max, copies - 1 if lacks_acks else None)
        is_nearly_balanced = -target.surplus_slots <= SHARE_TOLERANCE * target.slots_count
        if key_of(move) in self._refused and is_nearly_balanced and source.shard_id in self._targets:
            return None
        return move if self._may_try(move) else None

    # The end of a plan

    def _obstacle(self) -> str:
        """Describe the first goal that no step can reach, or return an empty string if all are reached."""
        if self._dissolving:
            name = self._dissolving[0].display_name
            return f"no shard has the room and the replicas for the slots of {name}; {NO_ROOM_HINT}"
        for target in self._targets.values():
            name = target.shard.display_name
            if target.missing_nodes:
                return f"{target.missing_nodes[0].name} cannot take a copy of {name}; {NO_ROOM_HINT}"
            if unwanted := target.surplus_nodes or [node for node in target.nodes if node.is_leaving]:
                return f"no node can replace {unwanted[0].name} in {name}; {NO_ROOM_HINT}"
            # A cache shard with all its replicas lacks slots only because it is full, which is not a fault.
            is_full_cache = target.shard.evicts_any_key and target.shard.slots and target.is_complete
            if -target.surplus_slots > SHARE_TOLERANCE * target.slots_count and not is_full_cache:
                return f"{name} lacks the room or the replicas for its share of the slots; {NO_ROOM_HINT}"
        for shard in self._layout.shards:
            if shard.plain_port and len(shard.staying_nodes) < len(shard.nodes):
                return f"{shard.display_name} has too few up-to-date replicas on the remaining hosts"
        return ""


def _last_slots(shard: Shard, count: int) -> tuple[SlotRange, ...]:
    """Return the `count` highest slots of a shard."""
    taken: list[SlotRange] = []
    for slots in reversed(shard.slots):
        taken.append(SlotRange(max(slots.start, slots.end - count + 1), slots.end))
        if not (count := count - len(taken[-1])):
            break
    return tuple(reversed(taken))
