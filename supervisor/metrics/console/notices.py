"""The console's notices of recent failovers and of the writes that they may have lost; no I/O."""

from collections.abc import Iterable
from typing import Any

from pycluster.cluster.history.loss import is_loss_unknown, is_promoted_empty, may_have_lost_writes
from pycluster.cluster.history.record import FailoverRecord
from pycluster.supervisor.diagnostics.history import LOSS_REPORT_WINDOW_MS

FAILOVER_WINDOW_MS = 3_600_000
"""How long a failover without a loss is shown, which is the span of the charts."""
PLANNED_REASONS = ("started", "handed over", "stopped")
NOTICES_MAX = 5


def failover_notices(failovers: Iterable[FailoverRecord], now_ms: int) -> list[dict[str, Any]]:
    """Return the recent losses, then the recent unplanned failovers without a loss, each newest first."""
    notable = [each for each in failovers if now_ms - each.unix_ms < _window_ms(each)]
    notable.sort(key=lambda each: (may_have_lost_writes(each), each.unix_ms), reverse=True)
    return [
        {"unix_ms": each.unix_ms, "text": _describe(each), "is_loss": may_have_lost_writes(each)}
        for each in notable[:NOTICES_MAX]
    ]


def _window_ms(failover: FailoverRecord) -> float:
    if may_have_lost_writes(failover):
        return LOSS_REPORT_WINDOW_MS
    is_planned = failover.before is None or failover.reason in PLANNED_REASONS
    return float("-inf") if is_planned else FAILOVER_WINDOW_MS


def _describe(failover: FailoverRecord) -> str:
    before, after = failover.before_at or failover.before, failover.after_at or failover.after
    if is_promoted_empty(failover):
        loss = "The shard has lost any keys that it had."
    elif is_loss_unknown(failover):
        loss = "Writes may have been lost."
    else:
        loss = (
            f"{failover.lost_bytes} B of writes were lost." if failover.lost_bytes else "No writes were lost."
        )
    reason = "was unreachable" if failover.reason in ("not heard", "unreachable") else failover.reason
    cause = f"because {before} {reason}" if reason != "started" else "at a start"
    data = failover.slots if failover.slots.startswith("port") else f"slots {failover.slots}"
    return f"{after} became the primary of {data} {cause}. {loss}"
