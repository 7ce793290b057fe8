"""Commands on lists."""

from collections.abc import Sequence
from typing import Any

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import OneOrMany, flag_args, flatten_args, options
from pycluster.client.commands.builders import blocking_request, request
from pycluster.client.errors import UsageError
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument


def _sort_args(
    start: int | None, num: int | None, by: Argument | None, get: OneOrMany | None, *, desc: bool, alpha: bool
) -> tuple[Argument, ...]:
    if (start is None) != (num is None):
        raise UsageError("start and num must be specified together")
    args: tuple[Argument, ...] = () if by is None else ("BY", by)
    if start is not None and num is not None:
        args += ("LIMIT", start, num)
    for pattern in () if get is None else flatten_args(get):
        args += ("GET", pattern)
    return args + flag_args(desc=desc, alpha=alpha)


class ListCommands[V: (bytes, str)](CommandSet[V]):
    """List commands and SORT."""

    @command
    def lpush(self, name: Argument, *values: Argument) -> Request[int]:
        """Push values onto the head of a list, one at a time, and return the list's new length."""
        return request("LPUSH", name, *values)

    @command
    def rpush(self, name: Argument, *values: Argument) -> Request[int]:
        """Append values to the tail of a list and return the list's new length."""
        return request("RPUSH", name, *values)

    @command
    def lpushx(self, name: Argument, *values: Argument) -> Request[int]:
        """Push values onto the head of an existing list. Returns the new length, or 0 if there is no list."""
        return request("LPUSHX", name, *values)

    @command
    def rpushx(self, name: Argument, *values: Argument) -> Request[int]:
        """Append values to an existing list. Returns the new length, or 0 if there is no list."""
        return request("RPUSHX", name, *values)

    @command
    def lpop(self, name: Argument, count: int | None = None) -> Request[V | list[V] | None]:
        """Remove and return the first element, or a list of the first ``count`` elements.

        Returns None if the list does not exist.
        """
        return request("LPOP", name) if count is None else request("LPOP", name, count)

    @command
    def rpop(self, name: Argument, count: int | None = None) -> Request[V | list[V] | None]:
        """Remove and return the last element, or a list of the last ``count`` elements.

        Returns None if the list does not exist.
        """
        return request("RPOP", name) if count is None else request("RPOP", name, count)

    @command
    def llen(self, name: Argument) -> Request[int]:
        """Return the length of a list, or 0 if it does not exist."""
        return request("LLEN", name)

    @command
    def lindex(self, name: Argument, index: int) -> Request[V | None]:
        """Return the element at ``index``, or None if it is out of range. Negative indexes count from the
        end.
        """
        return request("LINDEX", name, index)

    @command
    def lrange(self, name: Argument, start: int, end: int) -> Request[list[V]]:
        """Return the elements from ``start`` to ``end``, inclusive. Negative indexes count from the end."""
        return request("LRANGE", name, start, end)

    @command
    def lset(self, name: Argument, index: int, value: Argument) -> Request[bool]:
        """Replace the element at ``index`` and return True. Raises ``ResponseError`` if it does not exist."""
        return request("LSET", name, index, value, decode=replies.as_bool)

    @command
    def linsert(self, name: Argument, where: str, refvalue: Argument, value: Argument) -> Request[int]:
        """Insert ``value`` next to the first occurrence of ``refvalue``; ``where`` is BEFORE or AFTER.

        Returns the list's new length, or -1 if ``refvalue`` was not found.
        """
        return request("LINSERT", name, where, refvalue, value)

    @command
    def lrem(self, name: Argument, count: int, value: Argument) -> Request[int]:
        """Remove up to ``count`` occurrences of ``value`` and return the number removed.

        A positive ``count`` searches from the head, a negative one from the tail, and 0 removes all.
        """
        return request("LREM", name, count, value)

    @command
    def ltrim(self, name: Argument, start: int, end: int) -> Request[bool]:
        """Trim a list to the elements from ``start`` to ``end``, inclusive, and return True."""
        return request("LTRIM", name, start, end, decode=replies.as_bool)

    @command
    def lpos(
        self,
        name: Argument,
        value: Argument,
        rank: int | None = None,
        count: int | None = None,
        maxlen: int | None = None,
    ) -> Request[int | list[int] | None]:
        """Return the index of ``value`` in a list, or None if it is not found.

        ``rank`` selects the n-th occurrence. With ``count``, a list of indexes is returned.
        """
        return request("LPOS", name, value, *options(rank=rank, count=count, maxlen=maxlen))

    @command
    def lmove(
        self, first_list: Argument, second_list: Argument, src: str = "LEFT", dest: str = "RIGHT"
    ) -> Request[V | None]:
        """Pop an element from the ``src`` end of one list and push it onto the ``dest`` end of another.

        Returns the element, or None if ``first_list`` is empty. Both keys must be in the same slot.
        """
        return request("LMOVE", first_list, second_list, src, dest)

    @command
    def rpoplpush(self, src: Argument, dst: Argument) -> Request[V | None]:
        """Move the last element of ``src`` to the head of ``dst``.

        Returns the element, or None if ``src`` is empty. Both keys must be in the same slot.
        """
        return request("RPOPLPUSH", src, dst)

    @command
    def lmpop(
        self, num_keys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> Request[list[Any] | None]:
        """Pop up to ``count`` elements from the first non-empty list. Returns ``[key, elements]`` or None."""
        return request("LMPOP", num_keys, *args, direction, *options(count=count))

    @command
    def blpop(self, keys: OneOrMany, timeout: float | None = 0) -> Request[tuple[V, V] | None]:
        """Pop the first element of the first non-empty list, blocking until one is available.

        Waits for up to ``timeout`` seconds (0 waits indefinitely). The client's own timeout is added to that.

        Returns:
            ``(key, element)``, or None on timeout.
        """
        return blocking_request("BLPOP", *flatten_args(keys), timeout or 0, decode=replies.as_tuple)

    @command
    def brpop(self, keys: OneOrMany, timeout: float | None = 0) -> Request[tuple[V, V] | None]:
        """Like :meth:`blpop`, but pop the last element. Returns ``(key, element)``, or None on timeout."""
        return blocking_request("BRPOP", *flatten_args(keys), timeout or 0, decode=replies.as_tuple)

    @command
    def blmove(
        self,
        first_list: Argument,
        second_list: Argument,
        timeout: float,
        src: str = "LEFT",
        dest: str = "RIGHT",
    ) -> Request[V | None]:
        """Like :meth:`lmove`, but block for up to ``timeout`` seconds. Returns None on timeout."""
        return blocking_request("BLMOVE", first_list, second_list, src, dest, timeout)

    @command
    def brpoplpush(self, src: Argument, dst: Argument, timeout: float | None = 0) -> Request[V | None]:
        """Like :meth:`rpoplpush`, but block for up to ``timeout`` seconds. Returns None on timeout."""
        return blocking_request("BRPOPLPUSH", src, dst, timeout or 0)

    @command
    def blmpop(
        self, timeout: float, numkeys: int, *args: Argument, direction: str, count: int | None = 1
    ) -> Request[list[Any] | None]:
        """Like :meth:`lmpop`, but block for up to ``timeout`` seconds. Returns None on timeout."""
        return blocking_request("BLMPOP", timeout, numkeys, *args, direction, *options(count=count))

    @command
    def sort(
        self,
        name: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
        store: Argument | None = None,
        groups: bool = False,
    ) -> Request[Any]:
        """Return the sorted elements of a list, set or sorted set.

        With ``store``, save the result under that key and return its length instead. With ``groups``, return
        the values of several ``get`` patterns as one tuple per element.
        """
        size = 0 if get is None else len(flatten_args(get))
        if groups and (size < 2 or isinstance(get, (str, bytes))):
            raise UsageError("groups requires at least two patterns in get")
        args = _sort_args(start, num, by, get, desc=desc, alpha=alpha) + options(store=store)
        return request("SORT", name, *args, decode=replies.tuple_list_decoder(size) if groups else None)

    @command
    def sort_ro(
        self,
        key: Argument,
        start: int | None = None,
        num: int | None = None,
        by: Argument | None = None,
        get: str | bytes | Sequence[Argument] | None = None,
        desc: bool = False,
        alpha: bool = False,
    ) -> Request[list[Any]]:
        """Return sorted elements like :meth:`sort`. This variant is read-only, so replicas can serve it."""
        return request("SORT_RO", key, *_sort_args(start, num, by, get, desc=desc, alpha=alpha))
