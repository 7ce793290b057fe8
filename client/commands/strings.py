"""Commands on string values."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any, Literal, overload

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import (
    Moment,
    Some,
    Span,
    Words,
    expiry,
    flags,
    listed,
    milliseconds,
    one_of,
    options,
    pairs,
    seconds,
)
from pycluster.client.commands.building import request
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import CommandSet, Request, SplitRequest, V, command, renamed
from pycluster.client.protocol.resp import Argument


class StringCommands(CommandSet[V]):
    """Strings: values, counters, conditional writes."""

    @command
    @renamed(name="key")
    def get(self, key: Argument) -> Request[V | None]:
        """The value of a key, None if there is no such key."""
        return Request(("GET", key), key, READ)

    @overload
    def set(
        self,
        key: Argument,
        value: Argument,
        ex: Span | None = ...,
        px: Span | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        get: Literal[False] = ...,
        exat: Moment | None = ...,
        pxat: Moment | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> Request[bool]: ...
    @overload
    def set(
        self,
        key: Argument,
        value: Argument,
        ex: Span | None = ...,
        px: Span | None = ...,
        nx: bool = ...,
        xx: bool = ...,
        keepttl: bool = ...,
        *,
        get: Literal[True],
        exat: Moment | None = ...,
        pxat: Moment | None = ...,
        ifeq: Argument | None = ...,
        ifne: Argument | None = ...,
        ifdeq: str | bytes | None = ...,
        ifdne: str | bytes | None = ...,
    ) -> Request[V | None]: ...
    @command
    @renamed(name="key")
    def set(
        self,
        key: Argument,
        value: Argument,
        ex: Span | None = None,
        px: Span | None = None,
        nx: bool = False,
        xx: bool = False,
        keepttl: bool = False,
        get: bool = False,
        exat: Moment | None = None,
        pxat: Moment | None = None,
        ifeq: Argument | None = None,
        ifne: Argument | None = None,
        ifdeq: str | bytes | None = None,
        ifdne: str | bytes | None = None,
    ) -> Request[Any]:
        """Set a key to a value; an expiry it had is gone unless ``keepttl``.

        Args:
            key: the key.
            value: the value.
            ex: expire after so many seconds.
            px: expire after so many milliseconds.
            nx: only if the key does not exist.
            xx: only if the key exists.
            keepttl: keep the expiry the key has.
            get: return the value that the key had before.
            exat: expire at this Unix time in seconds.
            pxat: expire at this Unix time in milliseconds.
            ifeq: only if the key has this value.
            ifne: only if it has another or none; this and what follows needs pycluster or Redis 8.4.
            ifdeq: only if its value has this digest, which :meth:`digest` returns.
            ifdne: only if its value has another digest, or there is none.

        Returns:
            True; False if a condition kept it from being set.
        """
        args: tuple[Argument, ...] = ("SET", key, value)
        if ex is not None or px is not None or exat is not None or pxat is not None:
            args += expiry(ex, px, exat, pxat)
        if keepttl:
            args += ("KEEPTTL",)
        if xx:
            args += ("XX",)
        if not (nx or get) and ifeq is None and ifne is None and ifdeq is None and ifdne is None:
            return Request(args, key, Access.IDEMPOTENT, replies.done)
        conditions = {"ifeq": ifeq, "ifne": ifne, "ifdeq": ifdeq, "ifdne": ifdne}
        one_of(nx=nx, xx=xx, **conditions)
        args += options(**conditions) + flags(nx=nx, get=get)
        return Request(args, key, WRITE, None if get else replies.done)

    @command
    def set_and_get(
        self,
        key: Argument,
        value: Argument,
        *,
        ex: Span | None = None,
        px: Span | None = None,
        exat: Moment | None = None,
        pxat: Moment | None = None,
        keepttl: bool = False,
        nx: bool = False,
        xx: bool = False,
    ) -> Request[V | None]:
        """SET with GET: set a key, with the options of :meth:`set`, and return the value it had before.

        With ``nx`` a returned value means that the key was not set; with ``xx`` None means that.
        """
        words: Words = expiry(ex, px, exat, pxat) + flags(keepttl=keepttl, nx=nx, xx=xx, get=True)
        return Request(("SET", key, value, *words), key, WRITE)

    @command
    def compare_and_set(
        self,
        key: Argument,
        expected: Argument,
        value: Argument,
        *,
        ex: Span | None = None,
        px: Span | None = None,
        exat: Moment | None = None,
        pxat: Moment | None = None,
        keepttl: bool = False,
    ) -> Request[bool]:
        """SET with IFEQ: set a key only if its value is ``expected``, in one step.

        Returns:
            True if it was set; False if the value was another, or there was none.
        """
        words: Words = expiry(ex, px, exat, pxat) + flags(keepttl=keepttl)
        return Request(("SET", key, value, "IFEQ", expected, *words), key, WRITE, replies.done)

    @command
    def compare_and_delete(self, key: Argument, expected: Argument) -> Request[bool]:
        """DELIFEQ: delete a key only if its value is ``expected``, in one step; True if it was deleted."""
        return Request(("DELIFEQ", key, expected), key, WRITE, replies.done)

    @command
    def delex(
        self,
        name: Argument,
        ifeq: Argument | None = None,
        ifne: Argument | None = None,
        ifdeq: str | bytes | None = None,
        ifdne: str | bytes | None = None,
    ) -> Request[int]:
        """Delete a key if its value, or that value's digest, is this one or another; returns 1 or 0.

        Needs pycluster or Redis 8.4; :meth:`compare_and_delete` is for pycluster and Valkey.
        """
        conditions = {"ifeq": ifeq, "ifne": ifne, "ifdeq": ifdeq, "ifdne": ifdne}
        one_of(**conditions)
        return request("DELEX", name, *options(**conditions))

    @command
    def digest(self, name: Argument) -> Request[V | None]:
        """The digest of a string, as :meth:`set` and :meth:`delex` compare it; None if there is none."""
        return request("DIGEST", name)

    @command
    @renamed(name="key")
    def setex(self, key: Argument, time: Span, value: Argument) -> Request[bool]:
        """Set a key that expires after ``time`` seconds."""
        return request("SETEX", key, seconds(time), value, decode=replies.done)

    @command
    @renamed(name="key")
    def psetex(self, key: Argument, time_ms: Span, value: Argument) -> Request[bool]:
        """Set a key that expires after ``time_ms`` milliseconds."""
        return request("PSETEX", key, milliseconds(time_ms), value, decode=replies.done)

    @command
    @renamed(name="key")
    def setnx(self, key: Argument, value: Argument) -> Request[bool]:
        """Set a key that does not exist; False if it does."""
        return request("SETNX", key, value, decode=replies.done)

    @command
    @renamed(name="key")
    def getset(self, key: Argument, value: Argument) -> Request[V | None]:
        """Set a key and return the value it had before."""
        return request("GETSET", key, value)

    @command
    @renamed(name="key")
    def getdel(self, key: Argument) -> Request[V | None]:
        """The value of a key, which is deleted."""
        return Request(("GETDEL", key), key, WRITE)

    @command
    @renamed(name="key")
    def getex(
        self,
        key: Argument,
        ex: Span | None = None,
        px: Span | None = None,
        exat: Moment | None = None,
        pxat: Moment | None = None,
        persist: bool = False,
    ) -> Request[V | None]:
        """The value of a key, whose expiry is set as by :meth:`set`, or taken away with ``persist``."""
        args: tuple[Argument, ...] = ("GETEX", key, *expiry(ex, px, exat, pxat), *flags(persist=persist))
        # A repeat returns the same value and sets the same expiry, unless that is past and the key gone.
        repeatable = exat is None and pxat is None
        return Request(args, key, Access.IDEMPOTENT if repeatable else WRITE)

    @command
    def mget(self, keys: Some, *args: Argument) -> SplitRequest[list[V | None]]:
        """The values of many keys, in their order, None where there is none.

        One MGET per hash slot, sent to all nodes at once: not atomic across slots.
        """
        return SplitRequest("MGET", [(key,) for key in listed(keys, args)], READ, replies.in_order)

    @command
    @renamed(mapping="values")
    def mset(self, values: Mapping[str, Argument] | Mapping[bytes, Argument]) -> SplitRequest[None]:
        """Set many keys.

        One MSET per hash slot, sent to all nodes at once: not atomic across slots, and if some nodes fail,
        the keys of the others are set all the same.
        """
        return SplitRequest("MSET", list(values.items()), Access.IDEMPOTENT, replies.all_done)

    @command
    def mget_nonatomic(self, keys: Some, *args: Argument) -> SplitRequest[list[V | None]]:
        """As :meth:`mget`."""
        return SplitRequest("MGET", [(key,) for key in listed(keys, args)], READ, replies.in_order)

    @command
    def mset_nonatomic(
        self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]
    ) -> SplitRequest[list[bool]]:
        """As :meth:`mset`; returns True for each command that was sent."""
        return SplitRequest("MSET", list(mapping.items()), Access.IDEMPOTENT, replies.each_done)

    @command
    def msetnx(self, mapping: Mapping[str, Argument] | Mapping[bytes, Argument]) -> Request[bool]:
        """Set keys of one slot if none of them exists; False if one does."""
        return request("MSETNX", *pairs(mapping), decode=replies.done)

    @command
    def msetex(
        self,
        mapping: Mapping[str, Argument] | Mapping[bytes, Argument],
        data_persist_option: str | None = None,
        ex: Span | None = None,
        px: Span | None = None,
        exat: Moment | None = None,
        pxat: Moment | None = None,
        keepttl: bool = False,
    ) -> Request[int]:
        """Set keys of one slot with an expiry; NX: only if none of them exists, XX: only if all do. 0: not
        set."""
        option = getattr(data_persist_option, "value", data_persist_option)
        words: Words = () if option is None else (option,)
        words += expiry(ex, px, exat, pxat) + flags(keepttl=keepttl)
        return request("MSETEX", len(mapping), *pairs(mapping), *words)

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
        """The longest common subsequence of two strings; ``len``: its length, ``idx``: where it is."""
        words: Words = flags(len=len, idx=idx) + options(minmatchlen=minmatchlen or None)
        words += flags(withmatchlen=withmatchlen)
        return request("LCS", key1, key2, *words, decode=replies.maps_in_turns if idx else None)

    @command
    @renamed(name="key", amount="by")
    def incr(self, key: Argument, by: int = 1) -> Request[int]:
        """Add to an integer, which starts as 0; returns the sum."""
        return Request(("INCRBY", key, by), key, WRITE, replies.integer)

    @command
    @renamed(name="key", amount="by")
    def incrby(self, key: Argument, by: int = 1) -> Request[int]:
        """As :meth:`incr`."""
        return Request(("INCRBY", key, by), key, WRITE, replies.integer)

    @command
    @renamed(name="key", amount="by")
    def decr(self, key: Argument, by: int = 1) -> Request[int]:
        """Subtract from an integer, which starts as 0; returns the difference."""
        return Request(("DECRBY", key, by), key, WRITE, replies.integer)

    @command
    @renamed(name="key", amount="by")
    def decrby(self, key: Argument, by: int = 1) -> Request[int]:
        """As :meth:`decr`."""
        return Request(("DECRBY", key, by), key, WRITE, replies.integer)

    @command
    def incr_float(self, key: Argument, by: float) -> Request[float]:
        """Add to a decimal number, which starts as 0; returns the sum."""
        return Request(("INCRBYFLOAT", key, by), key, WRITE, replies.number)

    @command
    @renamed(name="key", amount="by")
    def incrbyfloat(self, key: Argument, by: float = 1.0) -> Request[float]:
        """As :meth:`incr_float`."""
        return Request(("INCRBYFLOAT", key, by), key, WRITE, replies.number)

    @command
    def append(self, key: Argument, value: Argument) -> Request[int]:
        """Append to a string, which starts empty; returns its new length in bytes."""
        return Request(("APPEND", key, value), key, WRITE, replies.integer)

    @command
    @renamed(name="key")
    def strlen(self, key: Argument) -> Request[int]:
        """The length of a string in bytes, 0 if there is no such key."""
        return Request(("STRLEN", key), key, READ, replies.integer)

    @command
    def getrange(self, key: Argument, start: int, end: int) -> Request[V]:
        """Bytes ``start`` to ``end`` of a string, both included; negative positions count from the end."""
        return Request(("GETRANGE", key, start, end), key, READ)

    @command
    @renamed(name="key")
    def substr(self, key: Argument, start: int, end: int = -1) -> Request[V]:
        """As :meth:`getrange`."""
        return request("SUBSTR", key, start, end)

    @command
    @renamed(name="key")
    def setrange(self, key: Argument, offset: int, value: Argument) -> Request[int]:
        """Overwrite a string from ``offset`` on, after NULs if it is shorter; returns its new length."""
        return Request(("SETRANGE", key, offset, value), key, Access.IDEMPOTENT, replies.integer)

    @command
    @renamed(name="key")
    def getbit(self, key: Argument, offset: int) -> Request[int]:
        """One bit of a string."""
        return request("GETBIT", key, offset)

    @command
    @renamed(name="key")
    def setbit(self, key: Argument, offset: int, value: int) -> Request[int]:
        """Set one bit of a string and return what it was."""
        return request("SETBIT", key, offset, int(bool(value)))

    @command
    def bitcount(
        self, key: Argument, start: int | None = None, end: int | None = None, mode: str | None = None
    ) -> Request[int]:
        """How many bits are set, from byte (or with ``mode="BIT"`` bit) ``start`` to ``end``."""
        return request("BITCOUNT", key, *_given(start, end, mode))

    @command
    def bitpos(
        self,
        key: Argument,
        bit: int,
        start: int | None = None,
        end: int | None = None,
        mode: str | None = None,
    ) -> Request[int]:
        """The position of the first bit that is ``bit``, -1 if there is none."""
        return request("BITPOS", key, bit, *_given(start, end, mode))

    @command
    def bitop(self, operation: str, dest: Argument, *keys: Argument) -> Request[int]:
        """Combine strings of one slot by AND, OR, XOR or NOT, and store the result; returns its length."""
        return request("BITOP", operation, dest, *keys)

    @command
    def pfadd(self, name: Argument, *values: Argument) -> Request[int]:
        """Count distinct values approximately; 1 if the estimate may have changed."""
        return request("PFADD", name, *values)

    @command
    def pfcount(self, *sources: Argument) -> Request[int]:
        """About how many distinct values were added, to keys of one slot together."""
        return request("PFCOUNT", *sources)

    @command
    def pfmerge(self, dest: Argument, *sources: Argument) -> Request[bool]:
        """Count in ``dest`` what was added to any of the sources, too."""
        return request("PFMERGE", dest, *sources, decode=replies.done)


def _given(*words: Argument | None) -> Iterable[Argument]:
    return (word for word in words if word is not None)
