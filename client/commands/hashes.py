"""Commands on hashes."""

from collections.abc import Iterable, Mapping
from typing import Any, Literal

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
    to_unix_milliseconds,
    to_unix_seconds,
)
from pycluster.client.commands.builders import request, scan_request
from pycluster.client.errors import UsageError
from pycluster.client.protocol.request import CommandSet, Request, command
from pycluster.client.protocol.resp import Argument


def _field_args(
    key: Argument | None,
    value: Argument | None,
    mapping: Mapping[Any, Argument] | None,
    items: OneOrMany | None,
) -> tuple[Argument, ...]:
    """Flatten fields and values, passed in any of the forms that redis-py accepts, into command arguments."""
    args = (() if items is None else flatten_args(items)) + (
        () if key is None else (key, _require_value(value))
    )
    args += flatten_mapping(mapping) if mapping else ()
    if not args:
        raise UsageError("at least one field is required")
    return args


def _require_value(value: Argument | None) -> Argument:
    if value is None:
        raise UsageError("a field requires a value")
    return value


def _field_expire_request(
    command_name: str, name: Argument, when: int, fields: CommandArgs, **conditions: bool
) -> Request[Any]:
    check_mutually_exclusive(**conditions)
    return request(command_name, name, when, *flag_args(**conditions), "FIELDS", len(fields), *fields)


class HashCommands[V: (bytes, str)](CommandSet[V]):
    """Commands on hashes, which map fields to values under one key."""

    @command
    def hget(self, name: Argument, key: Argument) -> Request[V | None]:
        """Return the value of the field ``key`` in the hash ``name``, or None if the field does not exist."""
        return request("HGET", name, key)

    @command
    def hset(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
    ) -> Request[int]:
        """Set fields in a hash and return the number of fields that were newly added.

        Pass one field as ``key`` and ``value``, or several as ``mapping`` or as ``items`` (alternating fields
        and values).
        """
        return request("HSET", name, *_field_args(key, value, mapping, items))

    @command
    def hsetnx(self, name: Argument, key: Argument, value: Argument) -> Request[int]:
        """Set a field only if it does not exist. Returns 1 if the field was set, otherwise 0."""
        return request("HSETNX", name, key, value)

    @command
    def hmset(self, name: Argument, mapping: Mapping[Any, Argument]) -> Request[bool]:
        """Set the fields in ``mapping`` and return True. Use :meth:`hset` to get the number of new fields."""
        return request("HMSET", name, *_field_args(None, None, mapping, None), decode=replies.as_bool)

    @command
    def hmget(self, name: Argument, keys: OneOrMany, *args: Argument) -> Request[list[V | None]]:
        """Return the values of the given fields, with None for each missing field."""
        return request("HMGET", name, *flatten_args(keys, args))

    @command
    def hgetall(self, name: Argument) -> Request[dict[V, V]]:
        """Return all fields and values of a hash as a dict."""
        return request("HGETALL", name, decode=replies.as_dict)

    @command
    def hkeys(self, name: Argument) -> Request[list[V]]:
        """Return all field names of a hash."""
        return request("HKEYS", name)

    @command
    def hvals(self, name: Argument) -> Request[list[V]]:
        """Return all values of a hash."""
        return request("HVALS", name)

    @command
    def hlen(self, name: Argument) -> Request[int]:
        """Return the number of fields in a hash."""
        return request("HLEN", name)

    @command
    def hstrlen(self, name: Argument, key: Argument) -> Request[int]:
        """Return the length of a field's value in bytes, or 0 if the field does not exist."""
        return request("HSTRLEN", name, key)

    @command
    def hexists(self, name: Argument, key: Argument) -> Request[bool]:
        """Return whether the field ``key`` exists in the hash ``name``."""
        return request("HEXISTS", name, key, decode=replies.as_bool)

    @command
    def hdel(self, name: Argument, *keys: Argument) -> Request[int]:
        """Delete fields from a hash and return the number deleted."""
        return request("HDEL", name, *keys)

    @command
    def hincrby(self, name: Argument, key: Argument, amount: int = 1) -> Request[int]:
        """Increment a field by the integer ``amount`` and return the new value. A missing field counts
        as 0.
        """
        return request("HINCRBY", name, key, amount)

    @command
    def hincrbyfloat(self, name: Argument, key: Argument, amount: float = 1.0) -> Request[float]:
        """Increment a field by the float ``amount`` and return the new value. A missing field counts as 0."""
        return request("HINCRBYFLOAT", name, key, amount, decode=replies.as_float)

    @command
    def hrandfield(
        self, key: Argument, count: int | None = None, withvalues: bool = False
    ) -> Request[V | list[V] | None]:
        """Return a random field of a hash, or a list of random fields if ``count`` is given.

        With ``count`` and ``withvalues``, the list alternates between fields and values.
        """
        if count is None:
            return request("HRANDFIELD", key)
        return request(
            "HRANDFIELD", key, count, *flag_args(withvalues=withvalues), decode=replies.flatten_pairs
        )

    @command
    def hscan(
        self,
        name: Argument,
        cursor: int = 0,
        match: Argument | None = None,
        count: int | None = None,
        no_values: bool | None = None,
    ) -> Request[tuple[int, Any]]:
        """Scan one page of a hash. Returns the next cursor (0 when done) and a dict of fields and values.

        With ``no_values``, the page is a list of fields instead.
        """
        args = options(match=match, count=count) + flag_args(novalues=bool(no_values))
        decode_page = list if no_values else replies.as_dict
        return scan_request("HSCAN", name, cursor, *args, decode=replies.scan_page_decoder(decode_page))

    @command
    def hgetdel(self, name: Argument, *keys: Argument) -> Request[list[V | None]]:
        """Delete fields from a hash and return their values, with None for each missing field."""
        return request("HGETDEL", name, "FIELDS", len(keys), *keys)

    @command
    def hgetex(
        self,
        name: Argument,
        *keys: Argument,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        persist: bool = False,
    ) -> Request[list[V | None]]:
        """Return the values of the given fields, and set their expiry or remove it (``persist``)."""
        args = expiry_args(ex, px, exat, pxat) + flag_args(persist=persist)
        return request("HGETEX", name, *args, "FIELDS", len(keys), *keys)

    @command
    def hsetex(
        self,
        name: Argument,
        key: Argument | None = None,
        value: Argument | None = None,
        mapping: Mapping[Any, Argument] | None = None,
        items: Iterable[Argument] | None = None,
        ex: Duration | None = None,
        px: Duration | None = None,
        exat: Timestamp | None = None,
        pxat: Timestamp | None = None,
        data_persist_option: Literal["FNX", "FXX"] | None = None,
        keepttl: bool = False,
    ) -> Request[int]:
        """Set fields in a hash together with their expiry. Returns 1 if they were set, otherwise 0.

        With ``data_persist_option="FNX"``, the fields are set only if none of them exists; with ``"FXX"``,
        only if all of them exist.
        """
        fields = _field_args(key, value, mapping, items)
        # Also accept the enum that redis-py uses for this option.
        option = getattr(data_persist_option, "value", data_persist_option)
        args: CommandArgs = () if option is None else (option,)
        args += expiry_args(ex, px, exat, pxat) + flag_args(keepttl=keepttl)
        return request("HSETEX", name, *args, "FIELDS", len(fields) // 2, *fields)

    @command
    def hexpire(
        self,
        name: Argument,
        seconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Request[list[int]]:
        """Set the time to live of hash fields, in seconds.

        Returns:
            One code per field: 1 if the expiry was set, 0 if the condition was not met, 2 if the field was
            deleted because the time has already passed, or -2 if the field does not exist.
        """
        return _field_expire_request("HEXPIRE", name, _seconds(seconds), fields, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    def hpexpire(
        self,
        name: Argument,
        milliseconds: Duration,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Request[list[int]]:
        """Set the time to live of hash fields, in milliseconds. Returns the same codes as :meth:`hexpire`."""
        return _field_expire_request(
            "HPEXPIRE", name, _milliseconds(milliseconds), fields, nx=nx, xx=xx, gt=gt, lt=lt
        )

    @command
    def hexpireat(
        self,
        name: Argument,
        unix_time_seconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Request[list[int]]:
        """Expire hash fields at a Unix time in seconds. Returns the same codes as :meth:`hexpire`."""
        return _field_expire_request(
            "HEXPIREAT", name, to_unix_seconds(unix_time_seconds), fields, nx=nx, xx=xx, gt=gt, lt=lt
        )

    @command
    def hpexpireat(
        self,
        name: Argument,
        unix_time_milliseconds: Timestamp,
        *fields: Argument,
        nx: bool = False,
        xx: bool = False,
        gt: bool = False,
        lt: bool = False,
    ) -> Request[list[int]]:
        """Expire hash fields at a Unix time in milliseconds. Returns the same codes as :meth:`hexpire`."""
        when = to_unix_milliseconds(unix_time_milliseconds)
        return _field_expire_request("HPEXPIREAT", name, when, fields, nx=nx, xx=xx, gt=gt, lt=lt)

    @command
    def hpersist(self, name: Argument, *fields: Argument) -> Request[list[int]]:
        """Remove the expiry of hash fields.

        Returns:
            One code per field: 1 if the expiry was removed, -1 if the field had none, or -2 if the field does
            not exist.
        """
        return request("HPERSIST", name, "FIELDS", len(fields), *fields)

    @command
    def httl(self, key: Argument, *fields: Argument) -> Request[list[int]]:
        """Return each field's time to live in seconds: -1 if it has no expiry, -2 if it does not exist."""
        return request("HTTL", key, "FIELDS", len(fields), *fields)

    @command
    def hpttl(self, key: Argument, *fields: Argument) -> Request[list[int]]:
        """Return each field's time to live in milliseconds: -1 if it has no expiry, -2 if it does not
        exist.
        """
        return request("HPTTL", key, "FIELDS", len(fields), *fields)

    @command
    def hexpiretime(self, key: Argument, *fields: Argument) -> Request[list[int]]:
        """Return each field's expiry as a Unix time in seconds: -1 if it has none, -2 if it is missing."""
        return request("HEXPIRETIME", key, "FIELDS", len(fields), *fields)

    @command
    def hpexpiretime(self, key: Argument, *fields: Argument) -> Request[list[int]]:
        """Return each field's expiry as a Unix time in milliseconds: -1 if it has none, -2 if it is
        missing.
        """
        return request("HPEXPIRETIME", key, "FIELDS", len(fields), *fields)


# Aliases for use in methods whose parameters shadow these names.
_seconds, _milliseconds = to_seconds, to_milliseconds
