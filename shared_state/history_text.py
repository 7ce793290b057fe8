"""Formats the records of `history.jsonl` for people."""

from pycluster.cluster.history.loss import is_loss_unknown, is_promoted_empty
from pycluster.cluster.history.record import FailoverRecord


def describe_failover(failover: FailoverRecord) -> str:
    """Describe a record in one line, for `history` and the log."""
    before, after = failover.before_at or failover.before, failover.after_at or failover.after
    transition = f"{before} -> {after}" if before and failover.reason != "started" else after
    outcome = f"{failover.reason} in {failover.command.upper()}" if failover.command else failover.reason
    if before and failover.lost_bytes is not None:
        outcome += f", {failover.lost_bytes} B lost"
    elif is_loss_unknown(failover):
        outcome += ", loss unknown"
    if is_promoted_empty(failover):
        outcome += ", no keys left"
    if failover.is_unconfirmed:
        outcome += ", commit unconfirmed"
    steps = [f"elected after {failover.decided_ms} ms"]
    if failover.counted_ms is not None:
        steps.append(f"committed after {failover.counted_ms} ms")
    if failover.first_write_ms is not None:
        steps.append(f"first write after {failover.first_write_ms} ms")
    waits = ", ".join(f"{duration_ms} ms for {reason}" for reason, duration_ms in failover.waits_ms.items())
    return f"{failover.slots}  {transition}: {outcome}; {', '.join(steps)}{waits and f'; waited {waits}'}"
