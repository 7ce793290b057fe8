"""Commands on keys of any type."""

from __future__ import annotations

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import (
    ExpireCondition,
    Moment,
    Span,
    Words,
    flags,
    milliseconds,
    one_of,
    options,
    seconds,
    unix_milliseconds,
    unix_seconds,
)
from pycluster.client.commands.building import request
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import CommandSet, Request, SplitRequest, V, command, renamed
from pycluster.client.protocol.resp import Argument


def _expire(
    name: str, key: Argument, when: int, condition: ExpireCondition | bool | None, **given: bool
) -> Request[bool]:
    if condition is True:  # as redis-py's first condition
        given["nx"] = True
    words = flags(**given) + ((condition,) if isinstance(condition, str) else ())
    if not words:
        # An expiry in the past deletes the key, and a repeat would then find none.
        access = Access.IDEMPOTENT if when > 0 and not name.endswith("AT") else WRITE
        return Request((name, key, when), key, access, replies.done)
    return Request((name, key, when, *words), key, WRITE, replies.done)


class GenericCommands(CommandSet[V]):
    """Keys: existence, expiry, names."""

    @command
    def delete(self, *keys: Argument) -> SplitRequest[int]:
        """Delete keys, one DEL per hash slot; returns how many there were."""
        return SplitRequest("DEL", [(key,) for key in keys], WRITE, replies.total)

    @command
    def unlink(self, *keys: Argument) -> SplitRequest[int]:
        """As :meth:`delete`; large values are freed later."""
        return SplitRequest("UNLINK", [(key,) for key in keys], WRITE, replies.total)

    @command
    def exists(self, *keys: Argument) -> SplitRequest[int]:
        """How many of the keys exist; a key given twice counts twice."""
        return SplitRequest("EXISTS", [(key,) for key in keys], READ, replies.total)

    @command
    def touch(self, *keys: Argument) -> SplitRequest[int]:
        """Mark keys as used just now; returns how many there are."""
        return SplitRequest("TOUCH", [(key,) for key in keys], READ, replies.total)

    @command
    @renamed(name="key", time="seconds")
    def expire(
        self,
        key: Argument,
        seconds: Span,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """Let a key expire after so many seconds; False if there is no such key or the condition fails.

        Args:
            key: the key.
            seconds: when.
            condition: ``"NX"``, ``"XX"``, ``"GT"`` or ``"LT"``; True means NX.
            xx: only if the key has an expiry.
            gt: only if that is sooner.
            lt: only if that is later.
            nx: only if it has none.
        """
        return _expire("EXPIRE", key, _seconds(seconds), condition, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    @renamed(name="key", time="milliseconds")
    def pexpire(
        self,
        key: Argument,
        milliseconds: Span,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """As :meth:`expire`, in milliseconds."""
        return _expire("PEXPIRE", key, _milliseconds(milliseconds), condition, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    @renamed(name="key", when="unix_s")
    def expireat(
        self,
        key: Argument,
        unix_s: Moment,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """Let a key expire at a Unix time in seconds; returns as :meth:`expire`."""
        return _expire("EXPIREAT", key, unix_seconds(unix_s), condition, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    @renamed(name="key", when="unix_ms")
    def pexpireat(
        self,
        key: Argument,
        unix_ms: Moment,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """As :meth:`expireat`, in milliseconds."""
        return _expire("PEXPIREAT", key, unix_milliseconds(unix_ms), condition, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    @renamed(name="key")
    def persist(self, key: Argument) -> Request[bool]:
        """Take a key's expiry away; False if it had none."""
        return Request(("PERSIST", key), key, WRITE, replies.done)

    @command
    @renamed(name="key")
    def ttl(self, key: Argument) -> Request[int]:
        """Seconds until a key expires, rounded; -1: never; -2: there is no such key."""
        return Request(("TTL", key), key, READ, replies.integer)

    @command
    @renamed(name="key")
    def pttl(self, key: Argument) -> Request[int]:
        """Milliseconds until a key expires; -1: never; -2: there is no such key."""
        return Request(("PTTL", key), key, READ, replies.integer)

    @command
    def expiretime(self, key: Argument) -> Request[int]:
        """Unix time in seconds at which a key expires; -1: never; -2: there is no such key."""
        return Request(("EXPIRETIME", key), key, READ, replies.integer)

    @command
    def pexpiretime(self, key: Argument) -> Request[int]:
        """As :meth:`expiretime`, in milliseconds."""
        return Request(("PEXPIRETIME", key), key, READ, replies.integer)

    @command
    @renamed(name="key")
    def type(self, key: Argument) -> Request[str]:
        """The data type of a key, such as ``string``; ``none``: there is no such key."""
        return Request(("TYPE", key), key, READ, replies.text)

    @command
    @renamed(src="key", dst="new_key")
    def rename(self, key: Argument, new_key: Argument) -> Request[None]:
        """Rename a key within its hash slot, over what had that name; raises ResponseError without a key."""
        return Request(("RENAME", key, new_key), key, WRITE, replies.nothing)

    @command
    def renamenx(self, src: Argument, dst: Argument) -> Request[bool]:
        """Rename a key within its hash slot, unless the name is taken."""
        return request("RENAMENX", src, dst, decode=replies.done)

    @command
    def copy(
        self,
        source: Argument,
        destination: Argument,
        destination_db: int | None = None,
        replace: bool = False,
    ) -> Request[bool]:
        """Copy a key within its hash slot; False if there is no source, or a destination to keep."""
        words: Words = options(db=destination_db) + flags(replace=replace)
        return Request(("COPY", source, destination, *words), source, WRITE, replies.done)

    @command
    def object_encoding(self, key: Argument) -> Request[str | None]:
        """How a key's value is laid out in memory, such as ``embstr``; None: there is no such key."""
        return Request(("OBJECT", "ENCODING", key), key, READ, replies.text_or_none)

    @command
    def memory_usage(self, key: Argument, samples: int | None = None) -> Request[int | None]:
        """About how many bytes a key takes; None: there is no such key."""
        return request("MEMORY", "USAGE", key, *options(samples=samples))

    @command
    @renamed(name="key")
    def dump(self, key: Argument) -> Request[bytes | None]:
        """A key's value as RESTORE takes it, always bytes; None: there is no such key."""
        return Request(("DUMP", key), key, READ, binary=True)

    @command
    def restore(
        self,
        name: Argument,
        ttl: int,
        value: bytes,
        replace: bool = False,
        absttl: bool = False,
        idletime: int | None = None,
        frequency: int | None = None,
    ) -> Request[V]:
        """Make a key of what :meth:`dump` returned; it expires after ``ttl`` ms, 0: never. Returns OK."""
        one_of(idletime=idletime, frequency=frequency)
        words: Words = flags(replace=replace, absttl=absttl) + options(idletime=idletime, freq=frequency)
        return request("RESTORE", name, ttl, value, *words)


# Where parameters have these names.
_seconds, _milliseconds = seconds, milliseconds
