"""Commands on strings, including counters, bitmaps and HyperLogLogs."""

from collections.abc import Iterable, Mapping
from typing import Any, Literal, overload

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import (
    CommandArgs,
    Duration,
    OneOrMany,
    Timestamp,
    check_mutually_exclusive,
    expiry_args,
    flag_args,
    flatten_args,
    flatten_mapping,
    options,
    to_milliseconds,
    to_seconds,
)
from pycluster.client.commands.builders import request
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import CommandSet, Request, SplitRequest, command
from pycluster.client.protocol.resp import Argument


class StringCommands[V: (bytes, str)](CommandSet[V]):
    """Commands on string values, including counters and conditional writes."""

    @command
    def get(self, name: Argument) -> Request[V | None]:
        """Return the value of a key, or None if the key does not exist."""
        return Request(("GET", name), name, READ)

    @overload
    def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        get: Literal[False] = ...,
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> Request[bool]: ...
    @overload
    def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = ...,
        px: Duration | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        *,
        get: Literal[True],
        exat: Timestamp | None = ...,
        pxat: Timestamp | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> Request[V | None]: ...
    @command
    def set(
        self,
        name: Argument,
        value: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        nx: bool = False,
        xx: bool = False,
        keepttl: bool = False,
        get: bool = False,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        ifeq: Argument | None = None,
        ifne: Argument | None = None,
        ifdeq: str | bytes | None = None,
        ifdne: str | bytes | None = None,
    ) -> Request[Any]:
        """Set a key to a value. Any existing expiry is removed unless ``keepttl`` is set.

        Args:
            name: The key to set.
            value: The value to store.
            ex: The time to live in seconds.
            px: The time to live in milliseconds.
            nx: Set the key only if it does not exist.
            xx: Set the key only if it already exists.
            keepttl: Keep the key's current expiry.
            get: Return the previous value instead of a bool.
            exat: Expire the key at this Unix time in seconds.
            pxat: Expire the key at this Unix time in milliseconds.
            ifeq: Set the key only if its current value equals this one.
            ifne: Set the key only if it has a different value or does not exist. ``ifne``, ``ifdeq`` and
                ``ifdne`` require pycluster or Redis 8.4.
            ifdeq: Set the key only if its value has this digest, as returned by :meth:`digest`.
            ifdne: Set the key only if its value has a different digest or the key does not exist.

        Returns:
            True if the key was set, False if a condition was not met. With ``get``, the previous value or
            None.
        """
        args: tuple[Argument, ...] = ("SET", name, value)
        if ex is not None or px is not None or exat is not None or pxat is not None:
            args += expiry_args(ex, px, exat, pxat)
        if keepttl:
            args += ("KEEPTTL",)
        if xx:
            args += ("XX",)
        if not (nx or get) and ifeq is None and ifne is None and ifdeq is None and ifdne is None:
            return Request(args, name, Access.IDEMPOTENT, replies.as_bool)
        conditions = {"ifeq": ifeq, "ifne": ifne, "ifdeq": ifdeq, "ifdne": ifdne}
        check_mutually_exclusive(nx=nx, xx=xx, **conditions)
        args += options(**conditions) + flag_args(nx=nx, get=get)
        return Request(args, name, WRITE, None if get else replies.as_bool)

    @command
    def set_and_get(
        self,
        key: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> Request[V | None]:
        """Set a key and return its previous value (SET with GET). The options are those of :meth:`set`.

        With ``nx``, the key was set only if the result is None. With ``xx``, it was set only if the result is
        not None.
        """
        args: CommandArgs = expiry_args(ex, px, exat, pxat) + flag_args(
            keepttl=keepttl, nx=nx, xx=xx, get=True
        )
        return Request(("SET", key, value, *args), key, WRITE)

    @command
    def compare_and_set(
        self,
        key: Argument,
        expected: Argument,
        value: Argument,
        *,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> Request[bool]:
        """Atomically set a key only if its current value equals ``expected`` (SET with IFEQ).

        Returns:
            True if the key was set, False if it had a different value or did not exist.
        """
        args: CommandArgs = expiry_args(ex, px, exat, pxat) + flag_args(keepttl=keepttl)
        return Request(("SET", key, value, "IFEQ", expected, *args), key, WRITE, replies.as_bool)

    @command
    def compare_and_delete(self, key: Argument, expected: Argument) -> Request[bool]:
        """Atomically delete a key only if its value equals ``expected`` (DELIFEQ). Returns True if
        deleted.
        """
        return Request(("DELIFEQ", key, expected), key, WRITE, replies.as_bool)

    @command
    def delex(
        self,
        name: Argument,
        ifeq: Argument | None = None,
        ifne: Argument | None = None,
        ifdeq: str | bytes | None = None,
        ifdne: str | bytes | None = None,
    ) -> Request[int]:
        """Delete a key if its value or digest meets a condition. Returns 1 if it was deleted, otherwise 0.

        The conditions are those of :meth:`set`. Requires pycluster or Redis 8.4; :meth:`compare_and_delete`
        works with pycluster and Valkey.
        """
        conditions = {"ifeq": ifeq, "ifne": ifne, "ifdeq": ifdeq, "ifdne": ifdne}
        check_mutually_exclusive(**conditions)
        return request("DELEX", name, *options(**conditions))

    @command
    def digest(self, name: Argument) -> Request[V | None]:
        """Return the digest of a string value, or None if the key does not exist.

        :meth:`set` and :meth:`delex` accept the digest as ``ifdeq`` or ``ifdne``.
        """
        return request("DIGEST", name)

    @command
    def setex(self, name: Argument, time: Duration, value: Argument) -> Request[bool]:
        """Set a key with a time to live of ``time`` seconds, and return True."""
        return request("SETEX", name, to_seconds(time), value, decode=replies.as_bool)

    @command
    def psetex(self, name: Argument, time_ms: Duration, value: Argument) -> Request[bool]:
        """Set a key with a time to live of ``time_ms`` milliseconds, and return True."""
        return request("PSETEX", name, to_milliseconds(time_ms), value, decode=replies.as_bool)

    @command
    def setnx(self, name: Argument, value: Argument) -> Request[bool]:
        """Set a key only if it does not exist. Returns True if it was set."""
        return request("SETNX", name, value, decode=replies.as_bool)

    @command
    def getset(self, name: Argument, value: Argument) -> Request[V | None]:
        """Set a key and return its previous value, or None if it did not exist."""
        return request("GETSET", name, value)

    @command
    def getdel(self, name: Argument) -> Request[V | None]:
        """Delete a key and return its value, or None if it did not exist."""
        return Request(("GETDEL", name), name, WRITE)

    @command
    def getex(
        self,
        name: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> Request[V | None]:
        """Return the value of a key, and set its expiry as in :meth:`set` or remove it (``persist``)."""
        args: tuple[Argument, ...] = (
            "GETEX",
            name,
            *expiry_args(ex, px, exat, pxat),
            *flag_args(persist=persist),
        )
        # A retry returns the same value and sets the same expiry, unless an absolute expiry in the past has
        # deleted the key.
        repeatable = exat is None and pxat is None
        return Request(args, name, Access.IDEMPOTENT if repeatable else WRITE)

    @command
    def mget(self, keys: OneOrMany, *args: Argument) -> SplitRequest[list[V | None]]:
        """Return the values of the keys in the order given, with None for each missing key.

        Sends one MGET per hash slot, to all nodes concurrently, so the read is not atomic across slots.
        """
        return SplitRequest("MGET", flatten_args(keys, args), READ, replies.merge_in_order)

    @command
    def mset(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> SplitRequest[None]:
        """Set multiple keys from a mapping.

        Sends one MSET per hash slot, to all nodes concurrently, so the write is not atomic across slots. If
        some nodes fail, the keys on the other nodes are still set.
        """
        return SplitRequest(
            "MSET", flatten_mapping(mapping), Access.IDEMPOTENT, replies.discard_parts, args_per_key=2
        )

    @command
    def mget_nonatomic(self, keys: OneOrMany, *args: Argument) -> SplitRequest[list[V | None]]:
        """Return the values of the keys in the order given. This is an alias of :meth:`mget`."""
        return SplitRequest("MGET", flatten_args(keys, args), READ, replies.merge_in_order)

    @command
    def mset_nonatomic(
        self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]
    ) -> SplitRequest[list[bool]]:
        """Set multiple keys like :meth:`mset`. Returns a list with True for each MSET that was sent."""
        return SplitRequest(
            "MSET", flatten_mapping(mapping), Access.IDEMPOTENT, replies.true_per_part, args_per_key=2
        )

    @command
    def msetnx(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> Request[bool]:
        """Set multiple keys in one slot only if none of them exists. Returns True if they were set."""
        return request("MSETNX", *flatten_mapping(mapping), decode=replies.as_bool)

    @command
    def msetex(
        self,
        mapping: Mapping[str, Argument] | Mapping[bytes, Argument],
        data_persist_option: str | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        keepttl: bool = False,
    ) -> Request[int]:
        """Set multiple keys in one slot together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="NX"``, the keys are set only if none of them exists; with ``"XX"``, only
        if all of them exist.
        """
        option = getattr(data_persist_option, "value", data_persist_option)
        args: CommandArgs = () if option is None else (option,)
        args += expiry_args(ex, px, exat, pxat) + flag_args(keepttl=keepttl)
        return request("MSETEX", len(mapping), *flatten_mapping(mapping), *args)

    @command
    def lcs(
        self,
        key1: Argument,
        key2: Argument,
        len: bool = False,
        idx: bool = False,
        minmatchlen: int | None = 0,
        withmatchlen: bool = False,
    ) -> Request[Any]:
        """Return the longest common subsequence of two strings.

        With ``len``, return its length instead. With ``idx``, return the positions of the matches.
        """
        args: CommandArgs = flag_args(len=len, idx=idx) + options(minmatchlen=minmatchlen or None)
        args += flag_args(withmatchlen=withmatchlen)
        return request("LCS", key1, key2, *args, decode=replies.flatten_maps if idx else None)

    @command
    def incr(self, name: Argument, amount: int = 1) -> Request[int]:
        """Increment an integer by ``amount`` and return the new value. A missing key counts as 0."""
        return Request(("INCRBY", name, amount), name, WRITE, replies.as_int)

    @command
    def incrby(self, name: Argument, amount: int = 1) -> Request[int]:
        """Increment an integer by ``amount`` and return the new value. This is an alias of :meth:`incr`."""
        return Request(("INCRBY", name, amount), name, WRITE, replies.as_int)

    @command
    def decr(self, name: Argument, amount: int = 1) -> Request[int]:
        """Decrement an integer by ``amount`` and return the new value. A missing key counts as 0."""
        return Request(("DECRBY", name, amount), name, WRITE, replies.as_int)

    @command
    def decrby(self, name: Argument, amount: int = 1) -> Request[int]:
        """Decrement an integer by ``amount`` and return the new value. This is an alias of :meth:`decr`."""
        return Request(("DECRBY", name, amount), name, WRITE, replies.as_int)

    @command
    def incr_float(self, key: Argument, by: float) -> Request[float]:
        """Increment a number by the float ``by`` and return the new value. A missing key counts as 0."""
        return Request(("INCRBYFLOAT", key, by), key, WRITE, replies.as_float)

    @command
    def incrbyfloat(self, name: Argument, amount: float = 1.0) -> Request[float]:
        """Increment a number by the float ``amount`` and return the new value, like :meth:`incr_float`."""
        return Request(("INCRBYFLOAT", name, amount), name, WRITE, replies.as_float)

    @command
    def append(self, key: Argument, value: Argument) -> Request[int]:
        """Append to a string, creating the key if necessary, and return the new length in bytes."""
        return Request(("APPEND", key, value), key, WRITE, replies.as_int)

    @command
    def strlen(self, name: Argument) -> Request[int]:
        """Return the length of a string in bytes, or 0 if the key does not exist."""
        return Request(("STRLEN", name), name, READ, replies.as_int)

    @command
    def getrange(self, key: Argument, start: int, end: int) -> Request[V]:
        """Return the bytes from ``start`` to ``end``, inclusive. Negative offsets count from the end."""
        return Request(("GETRANGE", key, start, end), key, READ)

    @command
    def substr(self, name: Argument, start: int, end: int = -1) -> Request[V]:
        """Return the bytes from ``start`` to ``end``, inclusive. This is the old name of :meth:`getrange`."""
        return request("SUBSTR", name, start, end)

    @command
    def setrange(self, name: Argument, offset: int, value: Argument) -> Request[int]:
        """Overwrite part of a string, starting at ``offset``, and return the new length.

        A string that is shorter than ``offset`` is padded with zero bytes first.
        """
        return Request(("SETRANGE", name, offset, value), name, Access.IDEMPOTENT, replies.as_int)

    @command
    def getbit(self, name: Argument, offset: int) -> Request[int]:
        """Return the bit (0 or 1) at ``offset`` in a string."""
        return request("GETBIT", name, offset)

    @command
    def setbit(self, name: Argument, offset: int, value: int) -> Request[int]:
        """Set or clear the bit at ``offset`` and return its previous value."""
        return request("SETBIT", name, offset, int(bool(value)))

    @command
    def bitcount(
        self, key: Argument, start: int | None = None, end: int | None = None, mode: str | None = None
    ) -> Request[int]:
        """Return the number of set bits in a string, optionally only from ``start`` to ``end``.

        The offsets are in bytes, or in bits with ``mode="BIT"``.
        """
        return request("BITCOUNT", key, *_without_none(start, end, mode))

    @command
    def bitpos(
        self,
        key: Argument,
        bit: int,
        start: int | None = None,
        end: int | None = None,
        mode: str | None = None,
    ) -> Request[int]:
        """Return the position of the first bit that equals ``bit``, or -1 if there is none."""
        return request("BITPOS", key, bit, *_without_none(start, end, mode))

    @command
    def bitop(self, operation: str, dest: Argument, *keys: Argument) -> Request[int]:
        """Combine strings with a bitwise AND, OR, XOR or NOT, store the result in ``dest`` and return its
        length.

        All keys must be in the same slot.
        """
        return request("BITOP", operation, dest, *keys)

    @command
    def pfadd(self, name: Argument, *values: Argument) -> Request[int]:
        """Add values to a HyperLogLog. Returns 1 if its estimate may have changed, otherwise 0."""
        return request("PFADD", name, *values)

    @command
    def pfcount(self, *sources: Argument) -> Request[int]:
        """Return the estimated number of distinct values in the union of HyperLogLogs, all in one slot."""
        return request("PFCOUNT", *sources)

    @command
    def pfmerge(self, dest: Argument, *sources: Argument) -> Request[bool]:
        """Merge the source HyperLogLogs into ``dest`` and return True."""
        return request("PFMERGE", dest, *sources, decode=replies.as_bool)


def _without_none(*args: Argument | None) -> Iterable[Argument]:
    return (arg for arg in args if arg is not None)
