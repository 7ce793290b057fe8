"""The controller's description of a promotion, from which the history record is built."""

import enum
from collections.abc import Mapping

import attrs

from pycluster.cluster.last_loss import LastLoss
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.view import NodeId, ShardId


class LossKind(enum.Enum):
    """The writes that a new primary may lack."""

    NONE = enum.auto()
    """None that waited for a replica on another host, as a lock does."""
    LATEST_WRITES = enum.auto()
    """Only writes that were not yet both fsynced and on every in-sync replica."""
    ROLLBACK = enum.auto()
    """Writes of any age."""

    def at(self, unix_ms: int) -> LastLoss:
        """Return the record of such a loss at the time `unix_ms`."""
        return LastLoss(
            unix_ms=0 if self is LossKind.NONE else unix_ms,
            rollback_unix_ms=unix_ms if self is LossKind.ROLLBACK else 0,
        )


@attrs.frozen(kw_only=True)
class PrimaryChange:
    """A change of a shard's primary, as recorded for the failover history.

    Attributes:
        old_primary: The previous primary, or None if the shard had none.
        offsets: The offsets of the candidates that were compared.
        began_ms: When the shard lost its primary, or when the switchover began.
        is_cold_start: All processes of the shard had been stopped.
        is_partitioned: The previous primary was alive, but its replicas could not reach it.
        lost_bytes: How much of the previous primary's stream the new primary lacks; None if unknown.
        loss: The loss to record in the shard's `last_loss`.
        out_of_sync_keys: The new primary's key count, if it had restarted or was not in the in-sync set.
        waits_ms: The cause and duration of each wait until `decided_ms`.
    """

    shard_id: ShardId
    old_primary: Incarnation | None
    new_primary: Incarnation
    is_planned: bool
    offsets: Mapping[NodeId, int]
    began_ms: int
    decided_ms: int
    is_cold_start: bool = False
    is_partitioned: bool = False
    lost_bytes: int | None = None
    loss: LossKind = LossKind.NONE
    out_of_sync_keys: int | None = None
    waits_ms: Mapping[str, int] = attrs.field(factory=dict)
