"""Iterators that page through the keyspace and through large hashes, sets and sorted sets."""

from __future__ import annotations

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from typing import Any, Generic

from pycluster.client.address import Address
from pycluster.client.commands.replies import Cast
from pycluster.client.commands.scan import new_key_scan_cursor, page_items
from pycluster.client.protocol.request import V
from pycluster.client.protocol.resp import Argument


class AsyncIteration(ABC, Generic[V]):
    """The SCAN-based iterators of the async client.

    An element that exists for the entire iteration is returned at least once, unless a failover, a restart or
    a slot migration occurs meanwhile. As in Redis, a cursor is valid only in the process that returned it.
    """

    hscan: Any
    sscan: Any
    zscan: Any

    @property
    @abstractmethod
    def primaries(self) -> tuple[Address, ...]:
        """The addresses of the known primaries."""

    @abstractmethod
    async def _ensure_loaded(self) -> None:
        """Load the slot table unless it is already loaded."""

    @abstractmethod
    async def execute(self, *args: Argument, node: Address | tuple[str, int] | None = None) -> Any:
        """Execute an arbitrary command."""

    async def scan_iter(
        self,
        match: Argument | None = None,
        count: int | None = None,
        _type: str | None = None,
        *,
        type: str | None = None,
    ) -> AsyncIterator[V]:
        """Iterate over all keys with SCAN, one primary at a time, in no particular order.

        A key that exists for the entire iteration is returned at least once, and may be returned twice. Keys
        that are added or deleted during the iteration, and keys in migrating slots, may be missed. So may the
        keys of a node that restarts meanwhile.

        Args:
            match: Return only keys that match this glob pattern.
            count: A hint for how many keys the server examines per call.
            type: Return only keys of this data type.
            _type: Alias of ``type``, for compatibility with redis-py.
        """
        await self._ensure_loaded()
        for node in self.primaries:
            cursor = new_key_scan_cursor(match, count, type, _type)
            while (args := cursor.next_command()) is not None:
                for key in cursor.advance(await self.execute(*args, node=node)):
                    yield key

    async def _scan_items(self, scan: Any, name: Argument, **scan_options: Any) -> AsyncIterator[Any]:
        cursor = None
        while cursor != 0:
            cursor, page = await scan(name, cursor or 0, **scan_options)
            for item in page_items(page):
                yield item

    def hscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> AsyncIterator[Any]:
        """Iterate over the ``(field, value)`` pairs of a hash, or only over its fields if ``no_values`` is
        set.
        """
        return self._scan_items(self.hscan, name, match=match, count=count, no_values=no_values)

    def sscan_iter(
        self, name: Argument, match: Argument | None = None, count: int | None = None
    ) -> AsyncIterator[V]:
        """Iterate over the members of a set with SSCAN."""
        return self._scan_items(self.sscan, name, match=match, count=count)

    def zscan_iter(
        self,
        name: Argument,
        match: Argument | None = None,
        count: int | None = None,
        score_cast_func: Cast = float,
    ) -> AsyncIterator[tuple[V, Any]]:
        """Iterate over the ``(member, score)`` pairs of a sorted set with ZSCAN."""
        return self._scan_items(self.zscan, name, match=match, count=count, score_cast_func=score_cast_func)
