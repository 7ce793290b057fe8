# Made from async_iteration.py by scripts/blocking: change that file instead.
"""Iterates over keys, and over the contents of large keys, page by page."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import Iterator
from typing import Any, Generic

from pycluster.client.address import Address
from pycluster.client.commands.replies import Cast
from pycluster.client.commands.scan import items_of, key_cursor
from pycluster.client.protocol.request import V
from pycluster.client.protocol.resp import Argument


class Iteration(ABC, Generic[V]):
    """The iterators of the blocking client. Whatever exists all the time is returned at least once."""

    hscan: Any
    sscan: Any
    zscan: Any

    @property
    @abstractmethod
    def primaries(self) -> tuple[Address, ...]:
        """The known primaries."""

    @abstractmethod
    def _ensure_loaded(self) -> None:
        """Load the slot table if there is none yet."""

    @abstractmethod
    def execute(self, *args: Argument, node: Address | tuple[str, int] | None = None) -> Any:
        """Execute any command."""

    def scan_iter(
        self,
        match: Argument | None = None,
        count: int | None = None,
        _type: str | None = None,
        *,
        type: str | None = None,
    ) -> Iterator[V]:
        """Iterate over all keys, primary by primary, in no order.

        A key that exists from beginning to end is returned at least once, and sometimes twice. One that comes
        or goes meanwhile may or may not be returned, and so may keys of slots that move.

        Args:
            match: A glob pattern.
            count: About how many keys a server looks at in each call.
            type: Only keys of this data type.
            _type: redis-py's name for ``type``.
        """
        self._ensure_loaded()
        for node in self.primaries:
            cursor = key_cursor(match, count, type, _type)
            while (args := cursor.next_command()) is not None:
                yield from cursor.take(self.execute(*args, node=node))

    def _pages(self, scan: Any, name: Argument, **how: Any) -> Iterator[Any]:
        cursor = None
        while cursor != 0:
            cursor, page = scan(name, cursor or 0, **how)
            yield from items_of(page)

    def hscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> Iterator[Any]:
        """Iterate over the fields and values of a hash, as pairs; with ``no_values`` only over fields."""
        return self._pages(self.hscan, name, match=match, count=count, no_values=no_values)

    def sscan_iter(
        self, name: Argument, match: Argument | None = None, count: int | None = None
    ) -> Iterator[V]:
        """Iterate over the members of a set."""
        return self._pages(self.sscan, name, match=match, count=count)

    def zscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = float,
    ) -> Iterator[tuple[V, Any]]:
        """Iterate over the members of a sorted set with their scores."""
        return self._pages(self.zscan, name, match=match, count=count, score_cast_func=score_cast_func)
