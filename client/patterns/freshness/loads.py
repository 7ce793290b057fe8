"""The running loads of values with dependencies, whose results the database hooks can reject."""

from __future__ import annotations

import time
from collections.abc import Callable, Hashable
from contextvars import ContextVar
from typing import Self

running_loads: ContextVar[tuple[Load, ...]] = ContextVar("running_loads", default=())
"""The caller's loads, outermost first. Tasks that a loader starts inherit them."""


class Load:
    """One run of a loader, which takes place inside the ``with`` block.

    Attributes:
        started_ns: The start, on the monotonic clock.
        problem: Why the result may differ from the committed state at the start, or "".
        has_read_standby: Whether the loader has used a connection to a standby.
        write_checks: For each transaction that the loader has used, a function that returns whether it still
            has uncommitted writes.
        fresh_objects: The ORM objects that were read from the database during the load.
    """

    def __init__(self) -> None:
        self.started_ns, self.problem, self.has_read_standby = time.monotonic_ns(), "", False
        self.write_checks: dict[Hashable, Callable[[], bool]] = {}
        self.fresh_objects: set[Hashable] = set()

    def __enter__(self) -> Self:
        self._outer = running_loads.get()
        running_loads.set((*self._outer, self))
        return self

    def __exit__(self, *exc_info: object) -> None:
        running_loads.set(self._outer)
        if any(check() for check in list(self.write_checks.values())):
            self.problem = (
                "its loader may have written in a transaction that is still open; an unknown SQL function "
                "counts as a write"
            )
        self.write_checks.clear()
        self.fresh_objects.clear()
