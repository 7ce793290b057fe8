"""The times of this process's commits to single tables, and the lock that orders all records of commits."""

import _thread
import time
from collections.abc import Iterable
from typing import Final

from pycluster.client.forks import after_fork, check_fork

_lock = _thread.RLock()  # gevent does not replace it, and no holder yields
"""Keeps an earlier time from replacing a later one. A finalizer that closes a connection can reenter it."""
table_times_ns: Final[dict[str, int]] = {}
"""The monotonic time of the latest commit to each table, by ``table_key``."""


def lock() -> _thread.RLock:
    """Return this process's lock for the records of commits."""
    check_fork()
    return _lock


def record_table_commit(tables: Iterable[str]) -> None:
    """Make later calls that depend on one of these tables reflect everything that has been committed."""
    with lock():
        for table in tables:
            table_times_ns[table] = time.monotonic_ns()


def _renew_lock() -> None:
    global _lock
    _lock = _thread.RLock()


after_fork(_renew_lock)
