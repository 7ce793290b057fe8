"""Serves clients during startup, while the process is still importing its other modules.

A temporary thread drives the engine. Signals, and commands that Python handles, wait until the imports have
finished.
"""

import os
import select
import threading
from collections.abc import Callable
from types import TracebackType
from typing import Self

from pycluster.node._engine import ControlRequest, Engine
from pycluster.node.process.engine_log import flush_engine_log
from pycluster.node.process.loading import warn_if_over_limit

TURN_BUDGET_US = 1_000_000
"""A long budget, because the thread must reacquire the GIL after each iteration. An iteration also ends when
the ``with`` block exits.
"""
LOADING_TURN_BUDGET_US = 50_000
"""A short budget, because an idle engine would sleep through a longer one and report the end of the load
late.
"""


class StartupLoop:
    """Runs the engine in a thread for the duration of a ``with`` block. No other code may use the engine
    meanwhile.

    An exception from the engine is re-raised when the block exits.

    Args:
        engine: An engine that is already listening.
        on_loaded: Called in the thread as soon as there is nothing left to load.

    Attributes:
        pending_requests: Control requests that Python has yet to handle.
        is_loaded: Whether ``on_loaded`` has been called.
    """

    def __init__(self, engine: Engine, on_loaded: Callable[[], None]) -> None:
        self.pending_requests: list[ControlRequest] = []
        self.is_loaded = False
        self._engine = engine
        self._on_loaded = on_loaded
        self._failure: Exception | None = None
        self._is_stopped = False
        self._wake = os.eventfd(0, os.EFD_CLOEXEC)
        self._thread = threading.Thread(target=self._serve, name="early turns", daemon=True)

    def __enter__(self) -> Self:
        self._engine.watch(self._wake)
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._is_stopped = True
        os.eventfd_write(self._wake, 1)
        self._thread.join()
        self._engine.unwatch(self._wake)
        os.close(self._wake)
        if self._failure is not None and error is None:
            raise self._failure

    def _serve(self) -> None:
        poller = select.poll()
        poller.register(self._engine.fileno(), select.POLLIN)
        try:
            was_loading = self._engine.is_loading
            while True:
                if not self.is_loaded and not self._engine.is_loading:
                    self.is_loaded = True
                    if was_loading:
                        warn_if_over_limit(self._engine)
                    self._on_loaded()
                # The last iteration may have finished the load, which the main loop would not report.
                if self._is_stopped:
                    return
                poller.poll()
                budget_us = TURN_BUDGET_US if self.is_loaded else LOADING_TURN_BUDGET_US
                self.pending_requests += self._engine.turn(budget_us=budget_us)
                flush_engine_log()
        except Exception as exc:
            # `__exit__` re-raises the error, which stops the node like any other engine error.
            self._failure = exc
