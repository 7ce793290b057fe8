"""The progress of the backfills that build a node's search indexes from its keys."""

import attrs

from pycluster.cluster.view import NodeId, is_counter, is_hex_id


@attrs.frozen(kw_only=True)
class Backfill:
    """The search indexes of one node that are incomplete.

    Attributes:
        index_ids: The checksums of their names.
        percent: The progress of the slowest one.
        is_rebuild: At least one is being rebuilt after a restart or a full sync, instead of being new.
        is_stalled: None of them has advanced for several seconds.
    """

    index_ids: tuple[int, ...]
    percent: int = attrs.field(default=0, validator=is_counter)
    is_rebuild: bool = False
    is_stalled: bool = False

    def __str__(self) -> str:
        work = f"{'rebuilding' if self.is_rebuild else 'building'} its search indexes"
        if self.is_stalled:
            return f"has stopped {work} at {self.percent} %, probably because its memory is full"
        return f"is {work}: {self.percent} % done"


@attrs.frozen(kw_only=True)
class NodeBackfill:
    """A node's backfill, as a bus reports it.

    Attributes:
        name: The node's display name.
        is_behind: The node is a replica, and its primary can answer from one of the incomplete indexes.
        awaited_by: That primary, unless it can switch over to another in-sync replica.
    """

    node_id: NodeId = attrs.field(validator=is_hex_id)
    name: str
    backfill: Backfill
    is_behind: bool = False
    awaited_by: NodeId | None = None

    @property
    def is_fault(self) -> bool:
        """Whether this is more than the normal progress of a new or altered index."""
        return self.backfill.is_rebuild or self.backfill.is_stalled

    def __str__(self) -> str:
        return f"{self.name} {self.backfill}"
