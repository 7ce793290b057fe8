"""Tracks the transactions of the calling thread or task, and the commits of the process.

The state is shared by all :class:`Database` instances, because a connection does not reveal which follower
follows its database. A commit in another database only causes an unnecessary wait or load.
"""

import functools
import gc
import logging
import sys
import time
import weakref
from collections.abc import Callable, Hashable, Mapping
from contextvars import ContextVar
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.loading import holders
from pycluster.client.patterns.database import worker_threads
from pycluster.client.patterns.freshness import commits
from pycluster.client.patterns.freshness.loads import enclosing_loads
from pycluster.client.patterns.freshness.tracker import (
    Barrier,
    FreshnessTracker,
    TransactionState,
)

log = logging.getLogger(__name__)


type Report = Callable[[], TransactionState | None]
"""Returns the state of a transaction or session, or None once it has ended."""

CURRENT: Final = TransactionState.CURRENT
SNAPSHOT: Final = TransactionState.SNAPSHOT
WRITING: Final = TransactionState.WRITING
JOINED_UNPRUNED_MAX: Final = 8

joined_transactions: ContextVar[Mapping[Hashable, Report]] = ContextVar("joined", default={})  # noqa: B039
"""The transactions that the calling thread or task takes part in. A mapping is never mutated."""
_adopted: dict[Hashable, Report] = {}
_trackers: set[weakref.ref[FreshnessTracker]] = set()
_last_commit_ns = 0
_logged_failures: set[type | None] = set()
test_databases: dict[str, str] = {}
"""While Django runs tests, the database that each connection alias has last used."""


def hook_failed() -> None:
    """Handle the current exception of a hook: store no result, and assume that it has missed a commit."""
    kind, error, _ = sys.exc_info()
    if kind not in _logged_failures:
        _logged_failures.add(kind)
        log.warning("a database hook has failed; the application's call proceeds uncached", exc_info=error)
    for load in enclosing_loads():
        load.reject("a database hook has failed")
    record_commit()


def contained[**P, R](hook: Callable[P, R]) -> Callable[P, R | None]:
    """Make a hook that sends no query return None if it fails."""

    @functools.wraps(hook)
    def call(*args: P.args, **kwargs: P.kwargs) -> R | None:
        try:
            return hook(*args, **kwargs)
        except Exception:
            hook_failed()
            return None

    return call


def register(tracker: FreshnessTracker) -> None:
    """Report this process's transactions and commits to ``tracker`` for as long as it exists."""
    tracker.transaction_checks.append(functools.partial(caller_state, tracker.keys.name))
    holders.transaction_checks.add(has_open_transaction)
    with commits.lock():
        _trackers.add(weakref.ref(tracker, _trackers.discard))
        if _last_commit_ns:
            tracker.last_commit = Barrier(_last_commit_ns)


def record_commit() -> None:
    """Make all later cached calls in this process reflect the commits so far."""
    global _last_commit_ns
    with commits.lock():
        _last_commit_ns = time.monotonic_ns()
        for reference in _trackers.copy():
            if (tracker := reference()) is not None:
                tracker.record_commit()
        commits.table_times_ns.clear()


def is_followed(database: str) -> bool:
    """Return whether a cached call has found a follower of a database with this name."""
    return any(one.subscription is not None for one in trackers_of(database))


def trackers_of(database: str | None) -> list[FreshnessTracker]:
    return [
        one
        for reference in _trackers.copy()
        if (one := reference()) is not None
        if database == one.keys.name or ((found := one.subscription) is not None and database == found.dbname)
    ]


def is_replaced_by_tests(database: str) -> bool:
    """Return whether Django runs tests that use another database."""
    return bool(test_databases) and database not in test_databases.values()


def caller_state(database: str) -> TransactionState:
    """Return the worst state of the transactions that the calling thread or task takes part in."""
    if test_databases and is_replaced_by_tests(database):
        return WRITING  # like uncommitted rows, test data must not be mixed with the followed database's
    worst = CURRENT
    for report in joined_transactions.get().values():
        if (state := _state(report)) and state > worst:
            worst = state
    if _adopted:
        for key, report in _adopted.copy().items():
            if (state := _state(report)) is None:
                _adopted.pop(key, None)
            else:
                worst = max(worst, state)
    return worst


def _state(report: Report) -> TransactionState | None:
    try:
        return report()
    except Exception:
        hook_failed()
        return WRITING


def has_open_transaction() -> bool:
    """Return whether the calling thread or task takes part in a transaction of a watched connection."""
    connections = (
        key[0]
        for key, report in joined_transactions.get().items()
        if type(key) is tuple and _state(report) is not None
    )
    return any(contained(one.in_transaction)() is not False for one in connections)


def join(key: Hashable, report: Report) -> None:
    """Make the calling thread or task, and the tasks that it starts, take part in a transaction."""
    joined = joined_transactions.get()
    if key not in joined:
        if len(joined) >= JOINED_UNPRUNED_MAX:
            joined = _prune(joined)
        joined_transactions.set({**joined, key: report})
        if not (worker_threads.current.is_foreign or worker_threads.relay(joined_transactions)):
            adopt(key, report)


def adopt(key: Hashable, report: Report) -> None:
    """Make all threads and tasks take part in a transaction whose participants are unknown."""
    _adopted[key] = report


def _prune(joined: Mapping[Any, Report]) -> Mapping[Hashable, Report]:
    """Drop ended transactions. Most keys show that by themselves, which is cheaper than their reports."""
    joined = {
        key: report
        for key, report in joined.items()
        if (key[0]._number == key[1] if type(key) is tuple else type(key) is not weakref.ref or key())
    }
    if len(joined) < JOINED_UNPRUNED_MAX - 2:  # a Session adds three keys
        return joined
    return {key: report for key, report in joined.items() if _state(report) is not None}


def instances_of(*classes: type) -> list[Any]:
    """Return the existing instances of these classes. It scans the heap, so call it once per process."""
    return [one for one in gc.get_referrers(*classes) if type(one) in classes]


def is_snapshot_level(name: str | None) -> bool:
    """Return whether an isolation level, in any library's spelling, keeps one snapshot per transaction."""
    return name is not None and name.lower().startswith(("repeatable", "serializable"))


def uncommitted_writes_error() -> UsageError:
    """Return the error for a ``sync`` that comes before the commit."""
    return UsageError(
        "the connection has uncommitted writes, which sync() cannot wait for; call it after the commit, for "
        "example in Django's transaction.on_commit()"
    )
