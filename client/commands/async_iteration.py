"""Iterates over keys, and over the contents of large keys, page by page."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from typing import Any, Generic

from pycluster.client.address import Address
from pycluster.client.commands.replies import Cast
from pycluster.client.commands.scan import items_of, key_cursor
from pycluster.client.protocol.request import V
from pycluster.client.protocol.resp import Argument


class AsyncIteration(ABC, Generic[V]):
    """The iterators of the async client. Whatever exists all the time is returned at least once."""

    hscan: Any
    sscan: Any
    zscan: Any

    @property
    @abstractmethod
    def primaries(self) -> tuple[Address, ...]:
        """The known primaries."""

    @abstractmethod
    async def _ensure_loaded(self) -> None:
        """Load the slot table if there is none yet."""

    @abstractmethod
    async def execute(self, *args: Argument, node: Address | tuple[str, int] | None = None) -> Any:
        """Execute any command."""

    async def scan_iter(
        self,
        match: Argument | None = None,
        count: int | None = None,
        _type: str | None = None,
        *,
        type: str | None = None,
    ) -> AsyncIterator[V]:
        """Iterate over all keys, primary by primary, in no order.

        A key that exists from beginning to end is returned at least once, and sometimes twice. One that comes
        or goes meanwhile may or may not be returned, and so may keys of slots that move.

        Args:
            match: A glob pattern.
            count: About how many keys a server looks at in each call.
            type: Only keys of this data type.
            _type: redis-py's name for ``type``.
        """
        await self._ensure_loaded()
        for node in self.primaries:
            cursor = key_cursor(match, count, type, _type)
            while (args := cursor.next_command()) is not None:
                for key in cursor.take(await self.execute(*args, node=node)):
                    yield key

    async def _pages(self, scan: Any, name: Argument, **how: Any) -> AsyncIterator[Any]:
        cursor = None
        while cursor != 0:
            cursor, page = await scan(name, cursor or 0, **how)
            for one in items_of(page):
                yield one

    def hscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> AsyncIterator[Any]:
        """Iterate over the fields and values of a hash, as pairs; with ``no_values`` only over fields."""
        return self._pages(self.hscan, name, match=match, count=count, no_values=no_values)

    def sscan_iter(
        self, name: Argument, match: Argument | None = None, count: int | None = None
    ) -> AsyncIterator[V]:
        """Iterate over the members of a set."""
        return self._pages(self.sscan, name, match=match, count=count)

    def zscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = float,
    ) -> AsyncIterator[tuple[V, Any]]:
        """Iterate over the members of a sorted set with their scores."""
        return self._pages(self.zscan, name, match=match, count=count, score_cast_func=score_cast_func)
