"""Renews the load locks of blocking callers from one background thread per process."""

from __future__ import annotations

import logging
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

import attrs

from pycluster.client.errors import ClusterError
from pycluster.client.forks import after_fork, check_fork
from pycluster.runtime import clock

log = logging.getLogger(__name__)

TICK_MS: Final = 250
IDLE_TIMEOUT_MS: Final = 10_000
"""The thread exits after having nothing to renew for this long."""


@attrs.define(eq=False)
class _Job:
    """A periodic renewal and its next due time."""

    renew: Callable[[], object]
    interval_ms: int
    due_ms: int


class Renewer:
    """Calls each registered function periodically until its ``with`` block exits. Thread-safe.

    Nearly all blocks exit before the first call, so they cost only a dict entry.
    """

    def __init__(self) -> None:
        self._reset()

    def _reset(self) -> None:
        """Reset the state. Also called in a forked child, where neither the thread nor its callers exist."""
        self._jobs: dict[object, _Job] = {}
        self._lock = threading.Lock()
        self._thread: threading.Thread | None = None

    @contextmanager
    def keep_renewing(
        self, renew: Callable[[], object], interval_ms: int, first_ms: int | None = None
    ) -> Iterator[None]:
        """Call ``renew`` every ``interval_ms`` until the block exits, and log its errors.

        If ``first_ms`` is given, the first call happens after that delay instead.
        """
        check_fork()
        handle = object()
        self._jobs[handle] = _Job(renew, interval_ms, clock.monotonic_ms() + (first_ms or interval_ms))
        try:
            if self._thread is None:
                self._start()
            yield
        finally:
            self._jobs.pop(handle, None)

    def _start(self) -> None:
        with self._lock:
            if self._thread is None:
                self._thread = threading.Thread(target=self._run, name="pycluster-renewals", daemon=True)
                self._thread.start()

    def _run(self) -> None:
        idle_ms = 0
        while True:
            # Poll instead of using an event: most blocks exit before a renewal is due and would pay for the
            # wakeup.
            time.sleep(TICK_MS / 1_000)
            self._renew_due()
            idle_ms = 0 if self._jobs else idle_ms + TICK_MS
            if idle_ms >= IDLE_TIMEOUT_MS and self._try_exit():
                return

    def _try_exit(self) -> bool:
        with self._lock:
            # Clear `_thread` first, so that a new caller either starts a new thread or is seen by the current
            # thread.
            thread, self._thread = self._thread, None
            if self._jobs:
                self._thread = thread
            return self._thread is None

    def _renew_due(self) -> None:
        check_fork()
        for handle, job in list(self._jobs.items()):
            if job.due_ms > clock.monotonic_ms() or handle not in self._jobs:
                continue
            try:
                job.renew()
            except ClusterError as exc:
                log.info("failed to renew a load lock, will retry: %s", exc)
            job.due_ms = clock.monotonic_ms() + job.interval_ms


RENEWER: Final = Renewer()
after_fork(RENEWER._reset)
