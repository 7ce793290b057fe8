"""Renews locks and load locks in the background.

One native thread per process keeps the schedule. Each renewal runs in a thread of its own, so that a slow
node delays no other lock. Under gevent or eventlet, these are greenlets of the scheduler's thread. The
threads are started with ``_thread``, because ``Thread.start`` waits for the new thread, which takes many GIL
switches in a busy process.

The scheduler waits only by sleeping. If a thread waits for a lock while uWSGI forks, the child keeps a
pointer into that thread's stack, and crashes. A job that cannot wait for the end of the sleep therefore
starts a new scheduler, which replaces the old one.
"""

import _thread
import atexit
import logging
import math
import weakref
from collections.abc import Callable
from contextvars import ContextVar
from types import ModuleType
from typing import Any, Final

import attrs

from pycluster.client.cluster import Cluster
from pycluster.client.errors import ClusterError
from pycluster.client.forks import after_fork, check_fork, may_fork_from_c
from pycluster.client.patterns.drivers.native_threads import (
    close_event_loop,
    green_library,
    native_sleep,
    start_native_thread,
)
from pycluster.client.patterns.drivers.own_client import own_client
from pycluster.runtime import clock

log = logging.getLogger(__name__)


TICK_MS: Final = 100
"""The scheduler's longest sleep."""
IDLE_TIMEOUT_MS: Final = 1_000
"""The scheduler exits after having nothing to renew for this long."""
JOIN_TIMEOUT_MS: Final = 2_000
"""How long a process waits for the threads to exit."""
RETRIES_PER_INTERVAL: Final = 4
LATENESS_DIVISOR: Final = 10
"""A job may be late by this fraction of its delay, so that one pass over the jobs starts many of them."""


@attrs.define(eq=False)
class _Job:
    """A periodic renewal. ``due_ms`` is None while it runs, and it may be ``slack_ms`` late."""

    owner: weakref.ref[Any]
    renew: Callable[[Any], object]
    interval_ms: int
    slack_ms: int
    due_ms: int | None


@attrs.define(eq=False)
class _Scheduler:
    """The state of one native thread.

    Attributes:
        wake_ms: The latest time of its next pass over the jobs.
        running: The renewals that it has started, and that have not finished.
        library: gevent or eventlet, once it has started a greenlet.
        clients: The client that its greenlets use in place of each client of the application.
    """

    wake_ms: int = 0
    running: set[_Job] = attrs.Factory(set)
    library: ModuleType | None = None
    clients: weakref.WeakKeyDictionary[Cluster[Any], Cluster[Any]] = attrs.Factory(weakref.WeakKeyDictionary)

    def sleep(self, duration_ms: int) -> None:
        """Sleep, and let the renewals run."""
        if self.library is not None and self.running:
            self.library.sleep(duration_ms / 1_000)
        else:
            native_sleep(duration_ms)

    def close(self) -> None:
        """Wait for the renewals, whose commands have timeouts, and free the thread's resources."""
        while self.running:
            self.sleep(1)
        for client in list(self.clients.values()):
            client.close()
        if self.library is not None:
            close_event_loop(self.library)


_SCHEDULER: Final[ContextVar[_Scheduler]] = ContextVar("scheduler")


def renewal_client(source: Cluster[Any]) -> Cluster[Any]:
    """Return the client for the current renewal.

    Greenlets cannot share ``source`` with another thread: its sockets belong to the application's event loop,
    and its connections may all be held by greenlets that cannot run.
    """
    scheduler = _SCHEDULER.get()
    if scheduler.library is None:
        return source
    return scheduler.clients.get(source) or scheduler.clients.setdefault(source, own_client(source))


class Renewer:
    """Calls a function periodically for each registered owner. Thread-safe.

    Nearly all jobs are stopped before their first call, so they cost only a dict entry.
    """

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        """Reset the state. Also called in a forked child, which leaves all renewals to its parent."""
        self._jobs: dict[weakref.ref[Any], _Job] = {}
        self._current: _Scheduler | None = None  # set by its own thread, which no signal handler interrupts
        self._alive: set[_Scheduler] = set()

    def start[T](
        self, owner: T, renew: Callable[[T], object], interval_ms: int, first_ms: int | None = None
    ) -> None:
        """Call ``renew(owner)`` every ``interval_ms``, until :meth:`stop` or until ``owner`` is garbage.

        ``renew`` must not refer to ``owner``, and must use :func:`renewal_client`. After a ClusterError, it
        is called again sooner. If ``first_ms`` is given, the first call happens after that delay.
        """
        check_fork()
        reference, delay_ms = weakref.ref(owner), first_ms or interval_ms
        due_ms = clock.monotonic_ms() + delay_ms
        self._jobs[reference] = _Job(reference, renew, interval_ms, delay_ms // LATENESS_DIVISOR, due_ms)
        if not self._wakes_by(due_ms):
            scheduler = _Scheduler()
            try:
                self._alive.add(scheduler)
                start_native_thread(self._run, scheduler, due_ms)
            except BaseException:
                self._alive.discard(scheduler)
                raise

    def stop(self, owner: object) -> bool:
        """Start no further renewal for ``owner``. Return whether it was being renewed."""
        was_renewed = self._jobs.pop(weakref.ref(owner), None) is not None
        # A child hangs if another thread has the GIL during the fork.
        if not self._jobs and may_fork_from_c() and _SCHEDULER.get(None) is None:
            self._join(lambda: bool(self._alive) and not self._jobs)
        return was_renewed

    def _stop_at_exit(self) -> None:
        """Stop all jobs if a thread has an event loop, which can crash an interpreter that is finalizing."""
        check_fork()

        def has_event_loop() -> bool:
            return any(one.library is not None for one in self._alive.copy())

        if green_library() is not None:
            self._jobs.clear()
            self._current = None
            self._join(has_event_loop)

    def _join(self, should_wait: Callable[[], bool]) -> None:
        check_fork()
        until_ms = clock.monotonic_ms() + JOIN_TIMEOUT_MS
        while should_wait() and clock.monotonic_ms() < until_ms:
            native_sleep(1)

    def _wakes_by(self, time_ms: float) -> bool:
        return (current := self._current) is not None and current.wake_ms <= time_ms

    def _run(self, scheduler: _Scheduler, due_ms: float) -> None:
        try:
            while not self._wakes_by(due_ms):
                try:
                    self._current = scheduler
                    self._schedule(scheduler)
                finally:
                    if self._current is scheduler:
                        self._current = None
                # A caller either finds no scheduler and starts one, or has added its job before this check.
                if not self._jobs:
                    break
                due_ms = math.inf
            scheduler.close()
        finally:
            self._alive.discard(scheduler)

    def _schedule(self, scheduler: _Scheduler) -> None:
        started_ms = busy_ms = now_ms = clock.monotonic_ms()
        while self._current is scheduler and now_ms - busy_ms < IDLE_TIMEOUT_MS:
            tick_ms = TICK_MS
            if may_fork_from_c():  # `stop` waits for this thread, for a fraction of the job's duration
                if not self._jobs:
                    return
                tick_ms = min(TICK_MS, 1 + (now_ms - started_ms) // LATENESS_DIVISOR)
            scheduler.wake_ms = now_ms + tick_ms
            scheduler.wake_ms = now_ms + min(tick_ms, self._start_due_jobs(scheduler, now_ms))
            scheduler.sleep(max(0, scheduler.wake_ms - clock.monotonic_ms()))
            now_ms = clock.monotonic_ms()
            busy_ms = now_ms if self._jobs else busy_ms

    def _start_due_jobs(self, scheduler: _Scheduler, now_ms: int) -> int:
        """Return the delay after which to call this method again."""
        delay_ms = TICK_MS
        for job in self._jobs.copy().values():
            if job.owner() is None:
                self._jobs.pop(job.owner, None)
                continue
            if (due_ms := job.due_ms) is not None and due_ms > now_ms:
                delay_ms = min(delay_ms, max(due_ms - now_ms, job.slack_ms))
                continue
            delay_ms = min(delay_ms, job.interval_ms // RETRIES_PER_INTERVAL)
            if due_ms is not None:
                job.due_ms, job.slack_ms = None, job.interval_ms // LATENESS_DIVISOR
                self._start_renewal(scheduler, job)
        return max(1, delay_ms)

    def _start_renewal(self, scheduler: _Scheduler, job: _Job) -> None:
        scheduler.library = green_library()
        scheduler.running.add(job)
        try:
            _thread.start_new_thread(self._renew, (scheduler, job))
        except RuntimeError:  # the process has reached its limit of threads
            self._renew(scheduler, job)

    def _renew(self, scheduler: _Scheduler, job: _Job) -> None:
        _SCHEDULER.set(scheduler)
        started_ms, delay_ms = clock.monotonic_ms(), job.interval_ms
        try:
            if (owner := job.owner()) is not None and self._jobs.get(job.owner) is job:
                job.renew(owner)
        except ClusterError as exc:
            log.info("failed to renew a lock, will retry: %s", exc)
            delay_ms //= RETRIES_PER_INTERVAL
        finally:
            scheduler.running.discard(job)
            job.due_ms = started_ms + max(1, delay_ms)


RENEWER: Final = Renewer()
after_fork(RENEWER._reset)
atexit.register(RENEWER._stop_at_exit)
