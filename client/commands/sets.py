"""Set commands. All keys of a multi-key command must be in the same slot."""

from collections.abc import Sequence
from typing import Any

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import OneOrMany, flatten_args, options
from pycluster.client.commands.builders import request, scan_request
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument


class SetCommands[V: (bytes, str)](CommandSet[V]):
    """Commands on sets, which are unordered collections of unique members."""

    @command
    def sadd(self, name: Argument, *values: Argument) -> Request[int]:
        """Add members to a set and return the number that were not already present."""
        return request("SADD", name, *values)

    @command
    def srem(self, name: Argument, *values: Argument) -> Request[int]:
        """Remove members from a set and return the number removed."""
        return request("SREM", name, *values)

    @command
    def scard(self, name: Argument) -> Request[int]:
        """Return the number of members in a set."""
        return request("SCARD", name)

    @command
    def smembers(self, name: Argument) -> Request[set[V]]:
        """Return all members of a set."""
        return request("SMEMBERS", name, decode=replies.as_set)

    @command
    def sismember(self, name: Argument, value: Argument) -> Request[int]:
        """Return 1 if ``value`` is a member of the set, otherwise 0."""
        return request("SISMEMBER", name, value)

    @command
    def smismember(self, name: Argument, values: OneOrMany, *args: Argument) -> Request[list[int]]:
        """Return a list with 1 for each value that is a member of the set and 0 for each that is not."""
        return request("SMISMEMBER", name, *flatten_args(values, args))

    @command
    def smove(self, src: Argument, dst: Argument, value: Argument) -> Request[bool]:
        """Move a member from ``src`` to ``dst``. Returns False if it is not a member of ``src``."""
        return request("SMOVE", src, dst, value, decode=replies.as_bool)

    @command
    def spop(self, name: Argument, count: int | None = None) -> Request[V | list[V] | None]:
        """Remove and return a random member (None if the set is empty), or a list of up to ``count``
        members.
        """
        return request("SPOP", name) if count is None else request("SPOP", name, count, decode=list)

    @command
    def srandmember(self, name: Argument, number: int | None = None) -> Request[V | list[V] | None]:
        """Return a random member (None if the set is empty), or a list of up to ``number`` members.

        If ``number`` is negative, the list may contain duplicates.
        """
        if number is None:
            return request("SRANDMEMBER", name)
        return request("SRANDMEMBER", name, number, decode=list)

    @command
    def sdiff(self, keys: OneOrMany, *args: Argument) -> Request[set[V]]:
        """Return the members of the first set that are in none of the other sets."""
        return request("SDIFF", *flatten_args(keys, args), decode=replies.as_set)

    @command
    def sinter(self, keys: OneOrMany, *args: Argument) -> Request[set[V]]:
        """Return the intersection of the sets."""
        return request("SINTER", *flatten_args(keys, args), decode=replies.as_set)

    @command
    def sunion(self, keys: OneOrMany, *args: Argument) -> Request[set[V]]:
        """Return the union of the sets."""
        return request("SUNION", *flatten_args(keys, args), decode=replies.as_set)

    @command
    def sdiffstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> Request[int]:
        """Store the result of :meth:`sdiff` in ``dest`` and return its size."""
        return request("SDIFFSTORE", dest, *flatten_args(keys, args))

    @command
    def sinterstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> Request[int]:
        """Store the intersection of the sets in ``dest`` and return its size."""
        return request("SINTERSTORE", dest, *flatten_args(keys, args))

    @command
    def sunionstore(self, dest: Argument, keys: OneOrMany, *args: Argument) -> Request[int]:
        """Store the union of the sets in ``dest`` and return its size."""
        return request("SUNIONSTORE", dest, *flatten_args(keys, args))

    @command
    def sintercard(self, numkeys: int, keys: Sequence[Argument], limit: int = 0) -> Request[int]:
        """Return the size of the intersection of the sets. Counting stops at ``limit`` unless it is 0."""
        return request("SINTERCARD", numkeys, *keys, *options(limit=limit))

    @command
    def sscan(
        self, name: Argument, cursor: int = 0, match: Argument | None = None, count: int | None = None
    ) -> Request[tuple[int, list[Any]]]:
        """Scan one page of a set. Returns the next cursor (0 when done) and a list of members."""
        args = options(match=match, count=count)
        return scan_request("SSCAN", name, cursor, *args, decode=replies.scan_page_decoder(list))
