"""The steps of a plan. Each involves one or two shards, and is safe to interrupt or to repeat."""

import attrs

from pycluster.cluster.placement.layout import Node, Shard
from pycluster.cluster.slots import SlotRange


@attrs.frozen
class Promote:
    """Make an up-to-date replica the primary, by a switchover."""

    shard: Shard
    node: Node

    def __str__(self) -> str:
        return f"{self.node.name} replaces {self.shard.primary.name} as primary"


@attrs.frozen
class Release:
    """Make a replica a spare, or remove it from the cluster if it serves a plain port."""

    shard: Shard
    node: Node

    def __str__(self) -> str:
        return f"{self.node.name} stops replicating {self.shard.primary.name}"


@attrs.frozen
class Disband:
    """Turn all nodes of a shard without data into spares."""

    shard: Shard

    def __str__(self) -> str:
        return f"{', '.join(node.name for node in self.shard.nodes)} become spares"


@attrs.frozen
class Replicate:
    """Make the spare in `shard` a replica in `target`, which takes a full sync."""

    shard: Shard
    target: Shard

    def __str__(self) -> str:
        return f"{self.shard.primary.name} replicates {self.target.primary.name}"


@attrs.frozen
class MoveSlots:
    """Migrate slots from `shard` to `target`, unless their keys turn out to exceed `bytes_max`.

    `ack_replicas` is the number of the target's replicas, if these are too few to acknowledge writes.
    """

    shard: Shard
    target: Shard
    slots: tuple[SlotRange, ...]
    bytes_max: int
    ack_replicas: int | None = None

    @property
    def slots_count(self) -> int:
        return sum(map(len, self.slots))

    def __str__(self) -> str:
        slots = "1 slot moves" if self.slots_count == 1 else f"{self.slots_count} slots move"
        return f"{slots} from {self.shard.primary.name} to {self.target.primary.name}"


Step = Promote | Release | Disband | Replicate | MoveSlots
StepKey = tuple[type, str, str]


def shard_ids_of(step: Step) -> set[str]:
    """Return the ids of the shards that a step involves."""
    return {step.shard.shard_id, *([step.target.shard_id] if isinstance(step, Replicate | MoveSlots) else [])}


def key_of(step: Step) -> StepKey:
    """Return a key that identifies a step across retries, even if the retries move different slots."""
    if isinstance(step, Replicate | MoveSlots):
        return type(step), step.shard.shard_id, step.target.shard_id
    return type(step), step.shard.shard_id, "" if isinstance(step, Disband) else step.node.node_id
