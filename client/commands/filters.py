"""Bloom and cuckoo filter commands, which ``client.bf()`` and ``client.cf()`` provide."""
# ruff: noqa: N803  some parameters have redis-py's camel-case names

from typing import Any

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import OneOrMany, flag_args, flatten_args, options
from pycluster.client.commands.builders import request
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument


class BloomCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for Bloom filters. A filter can report false positives, but no false negatives."""

    @command
    def reserve(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> Request[bool]:
        """Create a filter for ``capacity`` items, and return True. The key must not exist.

        A full filter grows by the factor ``expansion``. With ``noScale``, it rejects new items instead.
        """
        growth = (*options(expansion=expansion), *flag_args(nonscaling=noScale))
        return request("BF.RESERVE", key, errorRate, capacity, *growth, decode=replies.as_bool)

    @command
    def create(
        self,
        key: Argument,
        errorRate: float,
        capacity: int,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> Request[bool]:
        """Alias of :meth:`reserve`."""
        return BloomCommands.reserve(self, key, errorRate, capacity, expansion, noScale)

    @command
    def add(self, key: Argument, item: Argument) -> Request[bool]:
        """Add an item, creating the filter if necessary. Return False if it may have been added before."""
        return request("BF.ADD", key, item, decode=replies.as_bool)

    @command
    def madd(self, key: Argument, *items: Argument) -> Request[list[bool]]:
        """Add several items like :meth:`add`. If the filter rejects an item, earlier items stay added."""
        return request("BF.MADD", key, *items, decode=replies.item_results_decoder(bool))

    @command
    def insert(
        self,
        key: Argument,
        items: OneOrMany,
        capacity: int | None = None,
        error: float | None = None,
        noCreate: bool = False,
        expansion: int | None = None,
        noScale: bool = False,
    ) -> Request[list[bool]]:
        """Add items like :meth:`madd`. The options apply if the filter has to be created.

        With ``noCreate``, a missing filter is an error.
        """
        args = (
            *options(capacity=capacity, error=error, expansion=expansion),
            *flag_args(nocreate=noCreate, nonscaling=noScale),
            *("ITEMS", *flatten_args(items)),
        )
        return request("BF.INSERT", key, *args, decode=replies.item_results_decoder(bool))

    @command
    def exists(self, key: Argument, item: Argument) -> Request[bool]:
        """Return whether the item may have been added. Returns False if the key does not exist."""
        return request("BF.EXISTS", key, item, decode=replies.as_bool)

    @command
    def mexists(self, key: Argument, *items: Argument) -> Request[list[bool]]:
        """Return whether each item may have been added."""
        return request("BF.MEXISTS", key, *items, decode=replies.item_results_decoder(bool))

    @command
    def card(self, key: Argument) -> Request[int]:
        """Return the number of items that were detected as new when they were added."""
        return request("BF.CARD", key)

    @command
    def info(self, key: Argument) -> Request[dict[str, Any]]:
        """Return the filter's parameters and stats, by the server's field names."""
        return request("BF.INFO", key, decode=replies.as_str_dict)

    @command
    def scandump(self, key: Argument, iter: int) -> Request[tuple[int, bytes]]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
        return _scandump("BF.SCANDUMP", key, iter)

    @command
    def loadchunk(self, key: Argument, iter: int, data: bytes) -> Request[bool]:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""
        return request("BF.LOADCHUNK", key, iter, data, decode=replies.as_bool)


class CuckooCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for cuckoo filters, which also support deletion."""

    @command
    def reserve(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> Request[bool]:
        """Create a filter for about ``capacity`` items, and return True. The key must not exist."""
        args = options(expansion=expansion, bucketsize=bucket_size, maxiterations=max_iterations)
        return request("CF.RESERVE", key, capacity, *args, decode=replies.as_bool)

    @command
    def create(
        self,
        key: Argument,
        capacity: int,
        expansion: int | None = None,
        bucket_size: int | None = None,
        max_iterations: int | None = None,
    ) -> Request[bool]:
        """Alias of :meth:`reserve`."""
        return CuckooCommands.reserve(self, key, capacity, expansion, bucket_size, max_iterations)

    @command
    def add(self, key: Argument, item: Argument) -> Request[bool]:
        """Add one occurrence of an item, creating the filter if necessary, and return True."""
        return request("CF.ADD", key, item, decode=replies.as_bool)

    @command
    def addnx(self, key: Argument, item: Argument) -> Request[bool]:
        """Add an item unless it may exist already, and return whether it was added."""
        return request("CF.ADDNX", key, item, decode=replies.as_bool)

    @command
    def insert(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> Request[list[int]]:
        """Add items. The result for each item is 1, or -1 if the filter is full."""
        return _insert("CF.INSERT", key, items, capacity, nocreate)

    @command
    def insertnx(
        self, key: Argument, items: OneOrMany, capacity: int | None = None, nocreate: bool = False
    ) -> Request[list[int]]:
        """Add new items. The result for each is 1, 0 if it may exist already, or -1 if the filter is full."""
        return _insert("CF.INSERTNX", key, items, capacity, nocreate)

    @command
    def exists(self, key: Argument, item: Argument) -> Request[bool]:
        """Return whether the item may exist. Returns False if the key does not exist."""
        return request("CF.EXISTS", key, item, decode=replies.as_bool)

    @command
    def mexists(self, key: Argument, *items: Argument) -> Request[list[bool]]:
        """Return whether each item may exist."""
        return request("CF.MEXISTS", key, *items, decode=replies.item_results_decoder(bool))

    @command
    def delete(self, key: Argument, item: Argument) -> Request[bool]:
        """Delete one occurrence of an item, and return whether one was found.

        Deleting an item that was never added can remove another item.
        """
        return request("CF.DEL", key, item, decode=replies.as_bool)

    @command
    def count(self, key: Argument, item: Argument) -> Request[int]:
        """Return an upper bound for the number of occurrences of an item."""
        return request("CF.COUNT", key, item)

    @command
    def info(self, key: Argument) -> Request[dict[str, Any]]:
        """Return the filter's parameters and stats, by the server's field names."""
        return request("CF.INFO", key, decode=replies.as_str_dict)

    @command
    def scandump(self, key: Argument, iter: int) -> Request[tuple[int, bytes]]:
        """Return the next cursor and a chunk for :meth:`loadchunk`. A dump starts and ends with cursor 0."""
        return _scandump("CF.SCANDUMP", key, iter)

    @command
    def loadchunk(self, key: Argument, iter: int, data: bytes) -> Request[bool]:
        """Load a chunk with the cursor that :meth:`scandump` returned with it, and return True."""
        return request("CF.LOADCHUNK", key, iter, data, decode=replies.as_bool)


def _insert(name: str, key: Argument, items: OneOrMany, capacity: int | None, nocreate: bool) -> Request[Any]:
    args = (*options(capacity=capacity), *flag_args(nocreate=nocreate), "ITEMS", *flatten_args(items))
    return request(name, key, *args, decode=replies.item_results_decoder(int))


def _scandump(name: str, key: Argument, cursor: int) -> Request[Any]:
    built = request(name, key, cursor, decode=lambda reply: (int(reply[0]), reply[1] or b""))
    built.binary = True
    return built
