"""The controller's description of a promotion, from which the history record is built."""

from collections.abc import Mapping

import attrs

from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.view import NodeId, ShardId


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
    out_of_sync_keys: int | None = None
    waits_ms: Mapping[str, int] = attrs.field(factory=dict)
