"""The result of a run: lost writes, values that nobody wrote, and how long nobody could write."""

import time
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import pairwise

import attrs

from pycluster.chaos.counterexample import shrink
from pycluster.chaos.history import NEVER, Transaction, partition
from pycluster.chaos.linearizability import Operation, Result, check
from pycluster.chaos.workload import Record

UNCOPIED_S = 2.0
"""A replica that has lacked something for longer, the node timeout, does not count any more."""
LEASE_S = 1.0
"""How long a primary accepts writes at most after its host was cut off."""
CHECK_TIMEOUT_S = 600.0
"""The time limit for checking all key groups."""
GROUP_TIMEOUT_S = 60.0
COUNTEREXAMPLES_MAX = 5


@attrs.frozen(kw_only=True)
class Verdict:
    """The outcome.

    Attributes:
        writes: Confirmed ones.
        lost: Keys whose last value is older than a confirmed write.
        invented: Keys that held a value which nobody wrote.
        untimely: Those of the lost that no fault explains: it was not about to happen, nor had it just begun.
        not_linearizable: Key groups whose history is not linearizable; None if that was not promised.
        longest_gap_ms: Between two confirmed writes of all clients.
        failures: Errors that clients got.
        unknown: Key groups whose check reached its time or memory limit.
        counterexamples: Minimal non-linearizable histories of the first few key groups.
    """

    writes: int
    lost: tuple[str, ...]
    untimely: tuple[str, ...]
    invented: tuple[str, ...]
    not_linearizable: tuple[str, ...] | None
    longest_gap_ms: float
    failures: int
    unknown: tuple[str, ...] = ()
    counterexamples: Mapping[str, Sequence[Transaction]] = attrs.field(factory=dict)

    @property
    def is_good(self) -> bool:
        """Whether the cluster is known to have kept its promises."""
        return not self.has_violation and not self.unknown

    @property
    def has_violation(self) -> bool:
        """Whether the cluster is known to have broken a promise."""
        if self.not_linearizable is None:
            return bool(self.invented or self.untimely)
        return bool(self.invented or self.lost or self.not_linearizable)


def judge(
    histories: Mapping[str, Sequence[Operation]],
    last: Mapping[str, str | None],
    records: Iterable[Record],
    faults: Iterable[float],
    *,
    acknowledged: bool,
    transactions: Iterable[Transaction] = (),
) -> Verdict:
    """Judge everything that clients have seen.

    Args:
        histories: All operations by key.
        last: The last value of each key.
        records: Those of each client.
        faults: When something was done to the cluster.
        acknowledged: Whether the cluster promises that no confirmed write is lost.
        transactions: Further operations, on other keys than those of ``histories``.
    """
    groups = partition([*as_transactions(histories), *transactions]) if acknowledged else {}
    results = _check_all(groups)
    rejected = tuple(name for name, result in results.items() if result is Result.NOT_LINEARIZABLE)
    ends = sorted(end for record in records for end in record.ends)
    gaps = (later - earlier for earlier, later in pairwise(ends))
    lost = tuple(key for key, operations in histories.items() if _lost_writes(operations, last[key]))
    times = tuple(faults)
    return Verdict(
        writes=len(ends),
        lost=lost,
        untimely=tuple(key for key in lost if not _is_explained(histories[key], last[key], times)),
        invented=tuple(key for key, operations in histories.items() if _has_invented(operations)),
        not_linearizable=rejected if acknowledged else None,
        longest_gap_ms=1_000 * max(gaps, default=0.0),
        failures=sum(len(record.failures) for record in records),
        unknown=tuple(name for name, result in results.items() if result is Result.UNKNOWN),
        counterexamples={name: shrink(groups[name]) for name in rejected[:COUNTEREXAMPLES_MAX]},
    )


def as_transactions(histories: Mapping[str, Sequence[Operation]]) -> Iterator[Transaction]:
    """The operations on registers, as transactions."""
    return (each.on(key) for key, operations in histories.items() for each in operations)


def _check_all(groups: Mapping[str, Sequence[Transaction]]) -> dict[str, Result]:
    deadline = time.monotonic() + CHECK_TIMEOUT_S
    return {
        name: check(history, timeout_s=min(GROUP_TIMEOUT_S, deadline - time.monotonic()))
        for name, history in groups.items()
    }


def _lost_writes(operations: Sequence[Operation], last: str | None) -> list[Operation]:
    """Confirmed writes that began after the end of the one whose value remained."""
    writes = [each for each in operations if each.is_write]
    kept = next((each for each in writes if each.value == last), None)
    return [each for each in writes if each.end != NEVER and (kept is None or each.begin > kept.end)]


def _is_explained(operations: Sequence[Operation], last: str | None, faults: Sequence[float]) -> bool:
    """Whether each lost write was confirmed shortly before a fault, or sent shortly after it had begun."""
    return all(
        any(at - UNCOPIED_S <= each.end and each.begin <= at + LEASE_S for at in faults)
        for each in _lost_writes(operations, last)
    )


def _has_invented(operations: Sequence[Operation]) -> bool:
    written = {each.value for each in operations if each.is_write}
    return any(
        each.value is not None and each.value not in written for each in operations if each.end != NEVER
    )
