"""A shard's record of the recoveries that may have lost writes. Scripts read it with `server.last_loss()`."""

import attrs

from pycluster.cluster.wire import LATER

LOCK_DELAY_MS = 10_000
"""How long clients refuse locks after a loss. Also defined in `client/locks/durability.py`."""


@attrs.frozen(kw_only=True)
class LastLoss:
    """When a shard last continued without some of its writes. 0 stands for never.

    Attributes:
        unix_ms: The last time that it may have lost a granted lock. No lock is granted for the next
            ten seconds.
        rollback_unix_ms: The last time that it may have lost writes that were fsynced and on every in-sync
            replica. The database may have newer rows than the write-behind entries from before that time.
    """

    unix_ms: int = attrs.field(default=0, metadata={LATER: True})
    rollback_unix_ms: int = attrs.field(default=0, metadata={LATER: True})

    def merged_with(self, other: LastLoss) -> LastLoss:
        """Return the later of each time."""
        return LastLoss(
            unix_ms=max(self.unix_ms, other.unix_ms),
            rollback_unix_ms=max(self.rollback_unix_ms, other.rollback_unix_ms),
        )


NO_LOSS = LastLoss()
