"""The verdict of a run: lost writes, values that were never written, and write downtime."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

import attrs

from pycluster.chaos.counterexample import shrink
from pycluster.chaos.history import INDETERMINATE_END_TIME, Transaction, partition_by_key_group
from pycluster.chaos.linearizability import Operation, Result, check
from pycluster.chaos.workload import ClientRecord

REPLICATION_LAG_MAX_S = 2.0
"""The node timeout. A replica that lags for longer than this is no longer eligible for promotion."""
LEASE_S = 1.0
"""Maximum time for which a primary accepts writes after its host is cut off."""
CHECK_TIMEOUT_S = 600.0
"""The time limit for checking all key groups."""
GROUP_TIMEOUT_S = 60.0
COUNTEREXAMPLES_MAX = 5


@attrs.frozen(kw_only=True)
class Verdict:
    """The result of checking a run.

    Attributes:
        writes: Number of acknowledged writes.
        lost: Keys whose final value is older than an acknowledged write.
        phantom: Keys that held a value that no client wrote.
        unexplained: The ``lost`` keys whose writes were not close in time to any fault.
        not_linearizable: Key groups whose history is not linearizable; None if that is not guaranteed.
        longest_gap_ms: Longest interval between two acknowledged writes, over all clients.
        failures: Number of errors that clients received.
        unknown: Key groups whose check reached its time or memory limit.
        counterexamples: Minimal non-linearizable histories of the first few key groups.
    """

    writes: int
    lost: tuple[str, ...]
    unexplained: tuple[str, ...]
    phantom: tuple[str, ...]
    not_linearizable: tuple[str, ...] | None
    longest_gap_ms: float
    failures: int
    unknown: tuple[str, ...] = ()
    counterexamples: Mapping[str, Sequence[Transaction]] = attrs.field(factory=dict)

    @property
    def passed(self) -> bool:
        """Whether the check completed and found no violation."""
        return not self.has_violation and not self.unknown

    @property
    def has_violation(self) -> bool:
        """Whether the check found a violation of the cluster's guarantees."""
        if self.not_linearizable is None:
            return bool(self.phantom or self.unexplained)
        return bool(self.phantom or self.lost or self.not_linearizable)


def check_run(
    histories: Mapping[str, Sequence[Operation]],
    last: Mapping[str, str | None],
    records: Iterable[ClientRecord],
    faults: Iterable[float],
    *,
    acknowledged: bool,
    transactions: Iterable[Transaction] = (),
) -> Verdict:
    """Check the client histories and return the verdict.

    Args:
        histories: All operations by key.
        last: The final value of each key.
        records: The record of each client.
        faults: The times at which faults were injected.
        acknowledged: Whether the cluster guarantees that no acknowledged write is lost.
        transactions: Additional operations, on keys that are not in ``histories``.
    """
    groups = partition_by_key_group([*as_transactions(histories), *transactions]) if acknowledged else {}
    results = _check_all(groups)
    rejected = tuple(name for name, result in results.items() if result is Result.NOT_LINEARIZABLE)
    ends = sorted(end for record in records for end in record.ack_times)
    gaps = (later - earlier for earlier, later in pairwise(ends))
    lost = tuple(key for key, operations in histories.items() if _lost_writes(operations, last[key]))
    times = tuple(faults)
    return Verdict(
        writes=len(ends),
        lost=lost,
        unexplained=tuple(
            key for key in lost if not _is_loss_explained_by_fault(histories[key], last[key], times)
        ),
        phantom=tuple(key for key, operations in histories.items() if _has_phantom_value(operations)),
        not_linearizable=rejected if acknowledged else None,
        longest_gap_ms=1_000 * max(gaps, default=0.0),
        failures=sum(len(record.failures) for record in records),
        unknown=tuple(name for name, result in results.items() if result is Result.UNKNOWN),
        counterexamples={name: shrink(groups[name]) for name in rejected[:COUNTEREXAMPLES_MAX]},
    )


def as_transactions(histories: Mapping[str, Sequence[Operation]]) -> Iterator[Transaction]:
    """Convert register operations to transactions."""
    return (each.to_transaction(key) for key, operations in histories.items() for each in operations)


def _check_all(groups: Mapping[str, Sequence[Transaction]]) -> dict[str, Result]:
    deadline = time.monotonic() + CHECK_TIMEOUT_S
    return {
        name: check(history, timeout_s=min(GROUP_TIMEOUT_S, deadline - time.monotonic()))
        for name, history in groups.items()
    }


def _lost_writes(operations: Sequence[Operation], last: str | None) -> list[Operation]:
    """Return the acknowledged writes that began after the end of the write that stored the final value."""
    writes = [each for each in operations if each.is_write]
    surviving = next((each for each in writes if each.value == last), None)
    return [
        each
        for each in writes
        if each.end != INDETERMINATE_END_TIME and (surviving is None or each.begin > surviving.end)
    ]


def _is_loss_explained_by_fault(
    operations: Sequence[Operation], last: str | None, faults: Sequence[float]
) -> bool:
    """Return whether each lost write was acknowledged shortly before a fault, or sent shortly after the fault
    began.
    """
    return all(
        any(at - REPLICATION_LAG_MAX_S <= each.end and each.begin <= at + LEASE_S for at in faults)
        for each in _lost_writes(operations, last)
    )


def _has_phantom_value(operations: Sequence[Operation]) -> bool:
    written = {each.value for each in operations if each.is_write}
    return any(
        each.value is not None and each.value not in written
        for each in operations
        if each.end != INDETERMINATE_END_TIME
    )
