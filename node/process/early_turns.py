"""Serves clients while the process still imports what it needs beside the engine."""

import os
import select
import threading
from collections.abc import Callable
from types import TracebackType
from typing import Protocol, Self

from pycluster.node._engine import ControlRequest
from pycluster.node.process.engine_log import write_engine_lines

TURN_BUDGET_US = 1_000_000
"""A turn ends at a tick without traffic, or with the block: at each end the thread waits for the
interpreter."""


class TurningEngine(Protocol):
    """The part of the engine that is needed; see ``Engine``."""

    @property
    def is_loading(self) -> bool:
        """Whether data is being loaded."""

    def fileno(self) -> int:
        """The descriptor of the engine's epoll instance."""

    def turn(self, *, budget_us: int) -> list[ControlRequest]:
        """Serve clients."""

    def watch(self, fd: int) -> None:
        """End turns early when this descriptor is readable."""

    def unwatch(self, fd: int) -> None:
        """Stop watching this descriptor."""


class EarlyTurns:
    """Runs an engine's turns in a thread during a ``with`` block, in which nobody else may use the engine.

    The block's end raises what a turn has raised.

    Args:
        engine: It listens already.
        on_loaded: Called as soon as there is nothing (more) to load, in the thread.

    Attributes:
        waiting: Commands that Python has to answer.
        is_loaded: Whether ``on_loaded`` was called.
    """

    def __init__(self, engine: TurningEngine, on_loaded: Callable[[], None]) -> None:
        self.waiting: list[ControlRequest] = []
        self.is_loaded = False
        self._engine = engine
        self._on_loaded = on_loaded
        self._failure: Exception | None = None
        self._has_ended = False
        self._wake = os.eventfd(0, os.EFD_CLOEXEC)
        self._thread = threading.Thread(target=self._serve, name="early turns", daemon=True)

    def __enter__(self) -> Self:
        self._engine.watch(self._wake)
        self._thread.start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._has_ended = True
        os.eventfd_write(self._wake, 1)
        self._thread.join()
        self._engine.unwatch(self._wake)
        os.close(self._wake)
        if self._failure is not None and error is None:
            raise self._failure

    def _serve(self) -> None:
        ready = select.poll()
        ready.register(self._engine.fileno(), select.POLLIN)
        try:
            while not self._has_ended:
                if not self.is_loaded and not self._engine.is_loading:
                    self.is_loaded = True
                    self._on_loaded()
                ready.poll()
                self.waiting += self._engine.turn(budget_us=TURN_BUDGET_US)
                write_engine_lines()
        except Exception as exc:
            # The error is raised by __exit__, and ends the node like one of any other turn.
            self._failure = exc
