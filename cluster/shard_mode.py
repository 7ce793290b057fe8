"""A shard's mode: what its primary waits for before it answers a write. Failovers depend on it."""

import enum

import attrs

from pycluster.cluster.wire import LATER

CONSISTENCY_DEFAULT_SETTING = "consistency-default"
"""The hidden setting that is `replicated` at a Redis port that is a store, unless the user has chosen
eventual mode. Its primary then answers a write only once the write is in the AOF, even on a single host.
"""


class Consistency(enum.Enum):
    """The values of the settings `consistency` and `consistency-default`."""

    EVENTUAL = "eventual"
    """A write waits for no replica, except for a deletion while `consistency-default` is `deletions`."""
    REPLICATED = "replicated"
    """A write waits for one in-sync replica on another host, if the committed in-sync set has one."""
    ACKNOWLEDGED = "acknowledged"
    """A write waits for `ack-replicas` in-sync replicas, and fails without them."""


@attrs.frozen(kw_only=True)
class ShardMode:
    """The durability settings of a shard. None stands for the setting of its primary's host.

    Attributes:
        fsync_always: Every write is fsynced before its reply.
    """

    consistency: Consistency | None = attrs.field(default=None, metadata={LATER: True})
    fsync_always: bool | None = attrs.field(default=None, metadata={LATER: True})


def required_replicas(consistency: Consistency | None, host_ack_replicas: int) -> int:
    """Return the number of replicas without which a shard's write fails, given the number for its host."""
    if consistency is None:
        return host_ack_replicas
    return max(host_ack_replicas, 1) if consistency is Consistency.ACKNOWLEDGED else 0


HOST_MODE = ShardMode()
"""The mode of a shard that overrides no setting of its primary's host."""
