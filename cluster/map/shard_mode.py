"""A shard's mode: what its primary waits for before it answers a write. Failovers depend on it."""

import enum

import attrs

from pycluster.cluster.wire import LATER


class Consistency(enum.Enum):
    """The values of the `consistency` setting."""

    EVENTUAL = "eventual"
    """A write waits for no replica."""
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


HOST_MODE = ShardMode()
"""The mode of a shard that overrides no setting of its primary's host."""
