"""Renews locks and load locks in the background.

One thread per process keeps the schedule. Each renewal runs in a thread of its own, so that a slow node
delays no other lock. The threads are started with ``_thread``, because ``Thread.start`` waits for the new
thread, which takes many GIL switches in a busy process.
"""

import _thread
import logging
import threading
import weakref
from collections.abc import Callable
from typing import Any, Final

import attrs

from pycluster.client.connections.gevent_support import ThreadEvent, has_green_threads
from pycluster.client.errors import ClusterError
from pycluster.client.forks import after_fork, check_fork
from pycluster.runtime import clock

log = logging.getLogger(__name__)


TICK_MS: Final = 100
"""The scheduler's longest sleep. A job that is due later than this needs no wakeup."""
IDLE_TIMEOUT_MS: Final = 1_000
"""The scheduler exits after having nothing to renew for this long."""
RETRIES_PER_INTERVAL: Final = 4


@attrs.define(eq=False)
class _Job:
    """A periodic renewal. ``due_ms`` is None while it runs."""

    owner: weakref.ref[Any]
    renew: Callable[[Any], object]
    interval_ms: int
    due_ms: int | None


class Renewer:
    """Calls a function periodically for each registered owner. Thread-safe.

    Nearly all jobs are stopped before their first call, so they cost only a dict entry.
    """

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        """Reset the state. Also called in a forked child, which leaves all renewals to its parent."""
        self._jobs: dict[weakref.ref[Any], _Job] = {}
        self._lock = threading.Lock()  # held by the scheduler, which exits if the lock is replaced
        self._wakeup, self._is_green = ThreadEvent(), has_green_threads()

    def start[T](
        self, owner: T, renew: Callable[[T], object], interval_ms: int, first_ms: int | None = None
    ) -> None:
        """Call ``renew(owner)`` every ``interval_ms``, until :meth:`stop` or until ``owner`` is garbage.

        ``renew`` must not refer to ``owner``. After a ClusterError, it is called again sooner. If
        ``first_ms`` is given, the first call happens after that delay.
        """
        check_fork()
        reference, delay_ms = weakref.ref(owner), first_ms or interval_ms
        self._jobs[reference] = _Job(reference, renew, interval_ms, clock.monotonic_ms() + delay_ms)
        if self._is_green != has_green_threads():
            # A native thread that waits in gevent's event loop can crash the interpreter at exit.
            self._lock, self._is_green = threading.Lock(), has_green_threads()
        if not self._lock.locked():
            _thread.start_new_thread(self._run, (self._lock, self._is_green))
        elif delay_ms < TICK_MS:
            self._wakeup.set()

    def stop(self, owner: object) -> bool:
        """Start no further renewal for ``owner``. Return whether it was being renewed."""
        return self._jobs.pop(weakref.ref(owner), None) is not None

    def _run(self, lock: threading.Lock, is_green: bool) -> None:
        while lock.acquire(blocking=False):
            try:
                self._schedule(lock, is_green)
            finally:
                lock.release()
            # A caller either finds the lock free and starts a thread, or has added its job before this check.
            if not self._jobs or lock is not self._lock:
                return

    def _schedule(self, lock: threading.Lock, is_green: bool) -> None:
        idle_ms = 0
        while idle_ms < IDLE_TIMEOUT_MS and lock is self._lock:
            self._wakeup.clear()
            # After a late patch, this thread would start greenlets, which would not survive its exit.
            next_ms = self._start_due_jobs(inline=is_green != has_green_threads())
            self._wakeup.wait((next_ms - clock.monotonic_ms()) / 1_000)
            idle_ms = 0 if self._jobs else idle_ms + TICK_MS
            check_fork()  # a greenlet survives a fork

    def _start_due_jobs(self, *, inline: bool) -> int:
        """Return the time at which to call this method again."""
        now_ms = clock.monotonic_ms()
        next_ms = now_ms + TICK_MS
        for job in self._jobs.copy().values():
            if job.owner() is None:
                self._jobs.pop(job.owner, None)
            elif job.due_ms is not None and job.due_ms > now_ms:
                next_ms = min(next_ms, job.due_ms)
            elif job.due_ms is not None:
                job.due_ms = None
                if inline or not _try_start_thread(self._renew, job):
                    self._renew(job)
        return next_ms

    def _renew(self, job: _Job) -> None:
        check_fork()
        started_ms, delay_ms = clock.monotonic_ms(), job.interval_ms
        try:
            if (owner := job.owner()) is not None and self._jobs.get(job.owner) is job:
                job.renew(owner)
        except ClusterError as exc:
            log.info("failed to renew a lock, will retry: %s", exc)
            delay_ms //= RETRIES_PER_INTERVAL
        finally:
            job.due_ms = started_ms + max(1, delay_ms)
            if job.due_ms < clock.monotonic_ms() + TICK_MS:
                self._wakeup.set()


def _try_start_thread(function: Callable[[_Job], None], job: _Job) -> bool:
    try:
        _thread.start_new_thread(function, (job,))
    except RuntimeError:  # the process has reached its limit of threads
        return False
    return True


RENEWER: Final = Renewer()
after_fork(RENEWER._reset)
