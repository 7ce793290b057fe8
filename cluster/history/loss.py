"""Classifies the data loss of a failover record."""

from pycluster.cluster.history.record import FailoverRecord


def is_loss_unknown(failover: FailoverRecord) -> bool:
    """Return whether it is unknown how many of an old primary's writes the new primary lacks."""
    return failover.before is not None and failover.lost_bytes is None


def may_have_lost_writes(failover: FailoverRecord) -> bool:
    """Return whether writes were lost, or the loss is unknown."""
    return bool(failover.lost_bytes) or is_loss_unknown(failover)


def is_promoted_out_of_sync(failover: FailoverRecord) -> bool:
    """Return whether the new primary may lack more than the latest writes, because it was not in sync."""
    return failover.out_of_sync_keys is not None and failover.lost_bytes != 0


def is_promoted_empty(failover: FailoverRecord) -> bool:
    """Return whether the shard has lost any keys that it had, because the new primary had none."""
    return is_promoted_out_of_sync(failover) and failover.out_of_sync_keys == 0
