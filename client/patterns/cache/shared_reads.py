"""Request coalescing: concurrent readers of the same key in one process share a few reads."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, Final, TypeVar

import attrs

from pycluster.client.patterns.cache.single_flight import Event
from pycluster.client.patterns.steps.steps import Steps, WaitFor

R = TypeVar("R")

ALONE_MAX: Final = 16
"""Maximum number of concurrent uncoalesced reads of a key. More would mostly wait for connections."""
PATIENCE_MS: Final = 5_000

_NOTHING: Final = object()


@attrs.define(eq=False)
class _Look:
    """A read shared by several callers.

    Attributes:
        ended: Set when the read finishes.
        found: The result, unless the read failed.
    """

    ended: Event
    found: Any = _NOTHING


class SharedReads:
    """The in-progress reads of a process, by name.

    Thread-safe, because each step is a single atomic dict operation.

    Args:
        event: Creates an event.
    """

    def __init__(self, event: Callable[[], Event]) -> None:
        self._event = event
        self._alone: dict[str, list[None]] = {}
        self._shared: dict[str, _Look] = {}

    def look(self, name: str, steps: Callable[[], Steps[R]]) -> Steps[R]:
        """Run ``steps``, or reuse the result of an identical read that started after this call."""
        alone = self._alone.setdefault(name, [])
        if len(alone) < ALONE_MAX:
            alone.append(None)
            try:
                return (yield from steps())
            finally:
                alone.pop()
                if not alone:
                    self._alone.pop(name, None)
        for is_recent in (
            False,
            True,
        ):  # the first shared read may predate a write that this caller must see
            mine = _Look(self._event())
            look = self._shared.setdefault(name, mine)
            if look is mine:
                try:
                    mine.found = yield from steps()
                finally:
                    self._shared.pop(name, None)
                    mine.ended.set()
                return mine.found  # type: ignore[no-any-return]
            yield WaitFor(look.ended, PATIENCE_MS)
            if is_recent and look.found is not _NOTHING:
                return look.found  # type: ignore[no-any-return]
        return (yield from steps())

    def forget(self) -> None:
        """Discard the parent's in-progress reads in a forked child."""
        self._alone.clear()
        self._shared.clear()
