"""Commands on keys of any type."""

from pycluster.client.commands import replies
from pycluster.client.commands.arguments import (
    CommandArgs,
    Duration,
    ExpireCondition,
    Timestamp,
    check_mutually_exclusive,
    flag_args,
    options,
    to_milliseconds,
    to_seconds,
    to_unix_milliseconds,
    to_unix_seconds,
)
from pycluster.client.commands.builders import request
from pycluster.client.protocol.command_table import READ, WRITE, Access
from pycluster.client.protocol.request import CommandSet, Request, SplitRequest, command
from pycluster.client.protocol.resp import Argument


def _expire_request(
    name: str, key: Argument, when: int, condition: ExpireCondition | bool | None, **conditions: bool
) -> Request[bool]:
    if condition is True:  # redis-py has ``nx`` in this position
        conditions["nx"] = True
    args = flag_args(**conditions) + ((condition,) if isinstance(condition, str) else ())
    if not args:
        # An expiry in the past deletes the key, so a retry would report that the key does not exist.
        access = Access.IDEMPOTENT if when > 0 and not name.endswith("AT") else WRITE
        return Request((name, key, when), key, access, replies.as_bool)
    return Request((name, key, when, *args), key, WRITE, replies.as_bool)


class GenericCommands[V: (bytes, str)](CommandSet[V]):
    """Commands for deleting, expiring, renaming and inspecting keys."""

    @command
    def delete(self, *keys: Argument) -> SplitRequest[int]:
        """Delete keys and return the number deleted. Sends one DEL per hash slot."""
        return SplitRequest("DEL", keys, WRITE, replies.sum_parts)

    @command
    def unlink(self, *keys: Argument) -> SplitRequest[int]:
        """Delete keys like :meth:`delete`, but free large values in the background. Returns the number
        deleted.
        """
        return SplitRequest("UNLINK", keys, WRITE, replies.sum_parts)

    @command
    def exists(self, *keys: Argument) -> SplitRequest[int]:
        """Return how many of the keys exist. A key that is passed twice is counted twice."""
        return SplitRequest("EXISTS", keys, READ, replies.sum_parts)

    @command
    def touch(self, *keys: Argument) -> SplitRequest[int]:
        """Update the last access time of the keys and return how many of them exist."""
        return SplitRequest("TOUCH", keys, READ, replies.sum_parts)

    @command
    def expire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """Set a key's time to live in seconds.

        Args:
            name: The key to expire.
            time: The time to live, as an integer or a ``timedelta``.
            condition: ``"NX"``, ``"XX"``, ``"GT"`` or ``"LT"``. True means NX.
            xx: Set the expiry only if the key already has one.
            gt: Set the expiry only if it is later than the current one.
            lt: Set the expiry only if it is earlier than the current one.
            nx: Set the expiry only if the key has none.

        Returns:
            True if the expiry was set, False if the key does not exist or the condition is not met.
        """
        return _expire_request("EXPIRE", name, _seconds(time), condition, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    def pexpire(
        self,
        name: Argument,
        time: Duration,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """Set a key's time to live in milliseconds. Options and return value are as for :meth:`expire`."""
        return _expire_request("PEXPIRE", name, _milliseconds(time), condition, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    def expireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """Expire a key at a Unix time in seconds. Options and return value are as for :meth:`expire`."""
        return _expire_request("EXPIREAT", name, to_unix_seconds(when), condition, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    def pexpireat(
        self,
        name: Argument,
        when: Timestamp,
        condition: ExpireCondition | bool | None = None,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
        *,
        nx: bool = False,
    ) -> Request[bool]:
        """Expire a key at a Unix time in milliseconds. Options and return value are as for :meth:`expire`."""
        return _expire_request(
            "PEXPIREAT", name, to_unix_milliseconds(when), condition, nx=nx, xx=xx, gt=gt, lt=lt
        )

    @command
    def persist(self, name: Argument) -> Request[bool]:
        """Remove a key's expiry. Returns False if the key has no expiry or does not exist."""
        return Request(("PERSIST", name), name, WRITE, replies.as_bool)

    @command
    def ttl(self, name: Argument) -> Request[int]:
        """Return a key's time to live, rounded to seconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
        return Request(("TTL", name), name, READ, replies.as_int)

    @command
    def pttl(self, name: Argument) -> Request[int]:
        """Return a key's time to live in milliseconds: -1 if it has no expiry, -2 if it does not exist."""
        return Request(("PTTL", name), name, READ, replies.as_int)

    @command
    def expiretime(self, key: Argument) -> Request[int]:
        """Return a key's expiry as a Unix time in seconds: -1 if it has none, -2 if the key does not
        exist.
        """
        return Request(("EXPIRETIME", key), key, READ, replies.as_int)

    @command
    def pexpiretime(self, key: Argument) -> Request[int]:
        """Return a key's expiry as a Unix time in milliseconds: -1 if it has none, -2 if the key does not
        exist.
        """
        return Request(("PEXPIRETIME", key), key, READ, replies.as_int)

    @command
    def type(self, name: Argument) -> Request[str]:
        """Return a key's data type, such as ``"string"``, or ``"none"`` if the key does not exist."""
        return Request(("TYPE", name), name, READ, replies.as_str)

    @command
    def rename(self, src: Argument, dst: Argument) -> Request[None]:
        """Rename a key, overwriting ``dst`` if it exists. Both names must be in the same hash slot.

        Raises:
            ResponseError: ``src`` does not exist.
        """
        return Request(("RENAME", src, dst), src, WRITE, replies.discard)

    @command
    def renamenx(self, src: Argument, dst: Argument) -> Request[bool]:
        """Rename ``src`` to ``dst`` in the same hash slot. Returns False if ``dst`` already exists."""
        return request("RENAMENX", src, dst, decode=replies.as_bool)

    @command
    def copy(
        self,
        source: Argument,
        destination: Argument,
        destination_db: int | None = None,
        replace: bool = False,
    ) -> Request[bool]:
        """Copy a key to another key in the same hash slot.

        Returns False if ``source`` does not exist, or if ``destination`` exists and ``replace`` is not set.
        """
        args: CommandArgs = options(db=destination_db) + flag_args(replace=replace)
        return Request(("COPY", source, destination, *args), source, WRITE, replies.as_bool)

    @command
    def object_encoding(self, key: Argument) -> Request[str | None]:
        """Return the internal encoding of a key's value, such as ``"embstr"``, or None if the key is
        missing.
        """
        return Request(("OBJECT", "ENCODING", key), key, READ, replies.as_str_or_none)

    @command
    def memory_usage(self, key: Argument, samples: int | None = None) -> Request[int | None]:
        """Return the approximate memory usage of a key in bytes, or None if the key does not exist."""
        return request("MEMORY", "USAGE", key, *options(samples=samples))

    @command
    def dump(self, name: Argument) -> Request[bytes | None]:
        """Serialize a key's value for :meth:`restore`. Returns bytes, or None if the key does not exist."""
        return Request(("DUMP", name), name, READ, binary=True)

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
        """Create a key from the output of :meth:`dump` and return OK.

        ``ttl`` is the time to live in milliseconds; 0 means no expiry.
        """
        check_mutually_exclusive(idletime=idletime, frequency=frequency)
        args: CommandArgs = flag_args(replace=replace, absttl=absttl) + options(
            idletime=idletime, freq=frequency
        )
        return request("RESTORE", name, ttl, value, *args)


# Aliases for use in methods whose parameters shadow these names.
_seconds, _milliseconds = to_seconds, to_milliseconds
