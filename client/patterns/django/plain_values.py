"""Storage for a framework's own cache API: full keys, no loaders, and integers that can be incremented."""

from __future__ import annotations

import logging
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import ResponseError, WrongTypeError, error_from_reply
from pycluster.client.patterns.cache.tags import Tags, tags_of
from pycluster.client.patterns.django.near import SharedNearCache, changing
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.freshness.recording import check_plain_read
from pycluster.client.patterns.locks.shared_names import finish_overwrite, overwrite, overwrite_all
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.steps.compare_and_set import CompareAndSet
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, is_redis_py_lock_token
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, read_request, write_request
from pycluster.client.patterns.values.envelope import (
    FLAG_ERROR,
    FOREVER_MS,
    HEADER_BYTES,
    MAGIC,
    Entry,
    fresh_until_of,
    is_multipart,
    pack_envelope,
    parse_envelope,
    parse_if_tagged,
    plain_header,
    stored_tags,
)
from pycluster.client.patterns.values.parts import PART_BYTES, part_keys
from pycluster.client.patterns.values.values import ValueCodec
from pycluster.client.protocol.request import KeyReads, Request

log = logging.getLogger(__name__)

_INCREMENT_SCRIPT: Final = Script(
    """
if redis.call('EXISTS', KEYS[1]) == 0 then return false end
return redis.pcall('INCRBY', KEYS[1], ARGV[1])
"""
)
_PERSISTENT_TAG_TTL_MS: Final = 50 * 365 * 86_400_000
"""The TTL of the tags of a value that never expires."""
_PLAIN_HEADERS: Final = frozenset(plain_header(code) for code in range(256) if code != ord("l"))
"""The code ``l`` marks a load lock."""
_INTEGER_BYTES_MAX: Final = len(str(-(2**63)))
_TAGS_END_MAX: Final = HEADER_BYTES + 2**16
"""No tag list extends beyond this offset of its envelope."""
_START_BYTES: Final = 33
"""Longer than an integer, the header of an envelope, and a lock's token."""


@attrs.frozen(eq=False)
class PlainValues:
    """The steps that implement the Django cache operations.

    Attributes:
        values: Encodes and decodes stored values. Integers bypass it and are stored as native Redis integers,
            unless they have tags.
        tag_prefix: Prepended to the keys of tags.
        near: The near cache, if any.
    """

    values: ValueCodec
    tag_prefix: str = ""
    near: SharedNearCache | None = None
    _cas: CompareAndSet = attrs.field(factory=CompareAndSet, init=False)

    def decode_plain(self, raw: object) -> Any:
        """Decode a reply to GET that needs no steps. Otherwise return ``MISSING``: see :meth:`resolve`."""
        if type(raw) is not bytes:
            return MISSING
        if raw[:HEADER_BYTES] not in _PLAIN_HEADERS:
            return int(raw) if is_integer(raw) else MISSING
        try:
            return self.values.codec.loads(raw[3], raw[HEADER_BYTES:])
        except UnreadableValueError:  # `resolve` logs it
            return MISSING

    def resolve(self, key: str, raw: bytes | Exception, default: Any) -> Steps[Any]:
        """Return the value for any reply to GET, or ``default``.

        Values written by another program or serializer are logged and treated as missing.
        """
        try:
            if isinstance(raw, Exception):
                raise raw
            return (yield from self._decode_value(key, raw, default))
        except (UnreadableValueError, WrongTypeError) as exc:
            log.warning("treating %s as a cache miss: %s", key, exc)
            return default

    def get_many(self, keys: Mapping[str, Any]) -> Steps[dict[Any, Any]]:
        """Return the values that exist. ``keys`` maps each full key to its name in the result."""
        check_plain_read(next(iter(keys), ""))
        if self.near is not None:
            replies = yield from _read_through_copies(self.near, keys)
        else:
            replies = yield SendAll(KeyReads(list(keys)))
        found, decode_plain = {}, self.decode_plain
        for (key, name), raw in zip(keys.items(), replies, strict=True):
            if raw is not None:
                if (value := decode_plain(raw)) is MISSING:
                    value = yield from self.resolve(key, raw, MISSING)
                if value is not MISSING:
                    found[name] = value
        return found

    def encode(self, value: Any, tags: bytes = b"") -> bytes:
        """Return the digits of an integer, or else an envelope. Raises SerializationError."""
        if type(value) is int and -(2**63) <= value < 2**63 and not tags:
            return b"%d" % value
        code, payload = self.values.codec.dumps(value)
        limit = self.values.compress_above
        if not tags and (limit is None or len(payload) <= limit):
            return plain_header(code) + payload
        return pack_envelope(payload, code=code, fresh_until_ms=FOREVER_MS, tags=tags, compress_above=limit)

    def _decode_value(self, key: str, raw: bytes, default: Any) -> Steps[Any]:
        """Decode the bytes stored under a key. Return ``default`` if a part is missing or the value is
        invalid. Raises UnreadableValueError.
        """
        if raw.lstrip(b"-").isdigit():
            return int(raw)
        entry = yield from self._valid_entry(raw)
        complete = None if entry is None else (yield from self.values.reassemble(key, entry))
        return default if complete is None else self.values.decode(complete)

    def _valid_entry(self, raw: bytes) -> Steps[Entry | None]:
        """Parse an envelope. Return None for a load lock, a cached exception or an invalidated value."""
        entry = parse_envelope(raw)
        if not isinstance(entry, Entry) or entry.flags & FLAG_ERROR:
            return None
        is_valid = not entry.tags or (yield from tags_of(self.tag_prefix, entry).has_versions(entry.tags))
        return entry if is_valid else None

    def tag_versions(self, tags: Iterable[str], ttl_ms: int | None) -> Steps[bytes]:
        """Return the current versions of tags, for :meth:`set`. Raises UsageError for an invalid name."""
        return Tags.of(self.tag_prefix, tags).ensure_versions(_tag_ttl_ms(ttl_ms))

    def invalidate(self, tags: Iterable[str]) -> Steps[None]:
        """Invalidate all values that have any of these tags. Raises UsageError for an invalid name."""
        invalid = Tags.of(self.tag_prefix, tags)
        return changing(invalid.keys, invalid.invalidate())

    def set(
        self,
        key: str,
        value: Any,
        ttl_ms: int | None,
        *,
        condition: str = "",
        tags: Iterable[str] = (),
        versions: bytes = b"",
    ) -> Steps[bool]:
        """Set a key and return whether it was set. With a TTL of 0, the key is deleted or left unset.

        Args:
            key: The key.
            value: The value.
            ttl_ms: The TTL, or None for no expiry.
            condition: ``NX`` to set the key only if it does not exist, ``XX`` only if it does.
            tags: The value's tags.
            versions: Instead of ``tags``, their versions from before the value was computed.
        """
        return changing([key], self._set(key, value, ttl_ms, condition, tags, versions))

    def _set(
        self, key: str, value: Any, ttl_ms: int | None, condition: str, tags: Iterable[str], versions: bytes
    ) -> Steps[bool]:
        if condition == "NX":
            check_plain_read(key)
        if condition == "XX" and not (yield from self.exists(key)):
            return False
        if ttl_ms == 0:
            if condition == "NX":
                return not (yield from self.exists(key))
            deleted = yield Send(write_request("UNLINK", key, repeatable=True))
            return bool(deleted) or not condition
        if tags:
            versions = yield from self.tag_versions(tags, ttl_ms)
        set_request = yield from self._prepare_set(
            key, self.encode(value, versions), ttl_ms, (condition,) if condition else ()
        )
        if condition != "NX":
            return (yield from overwrite(set_request))
        return bool((yield Send(set_request))) or (yield from self._replace_unreadable(key, set_request))

    def finish_set(self, key: str, raw: bytes, ttl_ms: int | None, replaced: Any) -> Steps[bool]:
        """Complete a write, given the reply to its :func:`overwrite_args`, or ``MISSING`` without one."""
        request = yield from self._prepare_set(key, raw, ttl_ms, ())
        steps = overwrite(request) if replaced is MISSING else finish_overwrite(request, replaced)
        return (yield from changing([key], steps))

    def _replace_unreadable(self, key: str, set_request: Request[Any]) -> Steps[bool]:
        """Delete a value that :meth:`get` treats as missing, and retry the ``SET NX`` command."""
        try:
            raw = yield Send(read_request("GET", key))
            if raw is None or raw.startswith(LOCK_OWNER_PREFIX.encode()) or is_redis_py_lock_token(raw):
                return False
            if (yield from self._decode_value(key, raw, MISSING)) is not MISSING:
                return False
        except UnreadableValueError as exc:
            log.debug("replacing %s: %s", key, exc)
        except WrongTypeError:
            return False
        _, stored = yield from self._cas.delete_with_extra_requests(key, raw, [set_request])
        if isinstance(stored, Exception):
            raise stored
        return bool(stored)

    def move(self, key: str, new_key: str, ttl_ms: int | None) -> Steps[bool]:
        """Move a value together with its tags, and return whether it exists."""
        try:
            raw = yield Send(read_request("GET", key))
            value = MISSING if raw is None else (yield from self._decode_value(key, raw, MISSING))
        except (UnreadableValueError, WrongTypeError):
            return False
        if value is MISSING:
            return False
        entry = parse_envelope(raw) if raw[0] == MAGIC else None
        versions = entry.tags if isinstance(entry, Entry) else b""
        if isinstance(entry, Entry):
            yield from tags_of(self.tag_prefix, entry).ensure_versions(_tag_ttl_ms(ttl_ms))
        yield from self.set(new_key, value, ttl_ms, versions=versions)
        yield from self.delete([key])
        return True

    def set_many(self, values: Mapping[str, Any], ttl_ms: int | None) -> Steps[None]:
        """Set several keys in one batch."""
        if ttl_ms == 0:
            yield from self.delete(values)
            return
        requests = []
        for key, value in values.items():
            requests.append((yield from self._prepare_set(key, self.encode(value), ttl_ms, ())))
        yield from changing(values, overwrite_all(requests))

    def _prepare_set(
        self, key: str, raw: bytes, ttl_ms: int | None, options: tuple[str, ...]
    ) -> Steps[Request[Any]]:
        """Store the value's parts, if any, and return the command that sets its key."""
        expiry = () if ttl_ms is None else ("PX", ttl_ms)
        if len(raw) > PART_BYTES:
            encoded = self.values.split(key, raw, never_split=ttl_ms is None)
            yield from self.values.store_parts(encoded, ttl_ms)
            raw = encoded.head
        return write_request("SET", key, raw, *expiry, *options, repeatable=not options)

    def touch(self, key: str, ttl_ms: int | None) -> Steps[bool]:
        """Set a key's TTL and return whether the key exists."""

        def command(name: str) -> Request[Any]:
            return (
                write_request("PERSIST", name) if ttl_ms is None else write_request("PEXPIRE", name, ttl_ms)
            )

        # PERSIST also returns 0 for an existing key without an expiry, so check EXISTS separately.
        requests = [read_request("EXISTS", key), _read_header(key), command(key)]
        existed, start, _ = yield from changing([key], _execute_all(requests))
        if ttl_ms != 0 and _may_be_invalid(start):
            if (tagged := (yield from self._read_valid_entry(key))) is None:
                return False
            yield from tags_of(self.tag_prefix, tagged).ensure_versions(_tag_ttl_ms(ttl_ms))
        if is_multipart(start):
            raw = yield Send(read_request("GET", key))
            entry = None if raw is None else parse_envelope(raw)
            if isinstance(entry, Entry):
                yield from _execute_all([command(part) for part in part_keys(key, entry)])
        return bool(existed)

    def ttl_ms(self, key: str) -> Steps[int | None]:
        """Return a key's TTL, None if it never expires, or 0 if it does not exist."""
        check_plain_read(key)
        ttl_ms = yield from self._query_if_valid(key, "PTTL")
        return None if ttl_ms == -1 else max(0, ttl_ms)

    def exists(self, key: str) -> Steps[bool]:
        """Return whether the key exists, unless its value has been invalidated."""
        check_plain_read(key)
        return bool((yield from self._query_if_valid(key, "EXISTS")))

    def _query_if_valid(self, key: str, command: str) -> Steps[int]:
        """Return the reply to a command about a key, or 0 if its value has been invalidated."""
        reply, start = yield SendAll([read_request(command, key), _read_header(key)])
        for one in (reply, start):
            if isinstance(one, Exception) and not isinstance(one, WrongTypeError):
                raise one
        if (
            isinstance(start, bytes)
            and _may_be_invalid(start)
            and not (yield from self._read_valid_entry(key))
        ):
            return 0
        return int(reply)

    def _read_valid_entry(self, key: str) -> Steps[Entry | None]:
        raw = yield Send(read_request("GET", key))
        try:
            return None if raw is None else (yield from self._valid_entry(raw))
        except UnreadableValueError:
            return None

    def delete(self, keys: Collection[str]) -> Steps[int]:
        """Delete keys and return how many existed."""
        return sum((yield from changing(keys, _execute_all([write_request("UNLINK", key) for key in keys]))))

    def delete_one(self, key: str) -> Steps[bool]:
        """Delete a key and return whether it existed, unless its value had been invalidated."""
        return changing([key], self._delete_one(key))

    def _delete_one(self, key: str) -> Steps[bool]:
        start, deleted = yield SendAll(
            [read_request("GETRANGE", key, 0, _TAGS_END_MAX), write_request("UNLINK", key)]
        )
        if isinstance(deleted, Exception):
            raise deleted
        if deleted and _tagged_entry(start) is not None:
            return (yield from self._valid_entry(start)) is not None
        return bool(deleted)

    def read_starts(self, keys: Sequence[Any]) -> Steps[list[bytes | None]]:
        """Return each key's first bytes, which are empty for a missing key and None for another data type."""
        starts = yield SendAll([read_request("GETRANGE", key, 0, _START_BYTES - 1) for key in keys])
        for start in starts:
            if isinstance(start, Exception) and not isinstance(start, WrongTypeError):
                raise start
        return [None if isinstance(start, WrongTypeError) else start for start in starts]

    def increment(self, key: str, delta: int) -> Steps[int]:
        """Increment an integer. Raises ValueError if the key does not exist or has been invalidated."""
        check_plain_read(key)
        try:
            total = yield from changing([key], _INCREMENT_SCRIPT.call([key], delta))
        except ResponseError as exc:
            if "not an integer" not in exc.message:
                raise
            total, raw = None, (yield Send(read_request("GET", key)))
            if raw is not None:
                if (entry := _tagged_entry(raw)) is None:
                    raise
                if (yield from self._valid_entry(raw)) is not None:
                    names = list(tags_of(self.tag_prefix, entry).names)
                    raise error_from_reply(
                        f"ERR cannot increment {key!r}, because it has the tags {names}; set it without tags"
                    ) from exc
        if total is None:
            raise ValueError(f"Key {key!r} not found")
        return int(total)


def overwrite_args(key: str, raw: bytes, ttl_ms: int | None) -> tuple[Any, ...] | None:
    """Build the SET that stores ``raw`` and returns the old value, or None if ``raw`` needs parts."""
    if ttl_ms is None:
        return "SET", key, raw, "GET"
    return None if len(raw) > PART_BYTES else ("SET", key, raw, "PX", ttl_ms, "GET")


def is_encoded_value(start: bytes) -> bool:
    """Return whether a string's first bytes are those of a Django cache's value other than an integer."""
    return fresh_until_of(start) == FOREVER_MS


def is_integer(start: bytes) -> bool:
    """Return whether a string's first bytes are a complete integer."""
    return len(start) <= _INTEGER_BYTES_MAX and start.removeprefix(b"-").isdigit()


def _read_through_copies(near: SharedNearCache, keys: Iterable[str]) -> Steps[Iterable[Any]]:
    """Return each key's local copy, or else the reply to its GET."""
    replies = {key: near.lookup(key) for key in keys}
    if remote := [key for key, raw in replies.items() if raw is MISSING]:
        for key, raw in zip(remote, (yield SendAll(KeyReads(remote))), strict=True):
            replies[key] = raw
            near.record_read(key, raw)
    return replies.values()


def _tagged_entry(reply: object) -> Entry | None:
    """Parse a reply if it is an envelope with tags."""
    return parse_if_tagged(reply, stored_tags(reply) or None) if isinstance(reply, bytes) else None


def _tag_ttl_ms(ttl_ms: int | None) -> int:
    return _PERSISTENT_TAG_TTL_MS if ttl_ms is None else ttl_ms


def _read_header(key: str) -> Request[Any]:
    return read_request("GETRANGE", key, 0, HEADER_BYTES - 1)


def _may_be_invalid(header: bytes) -> bool:
    """Return whether a header is that of a value with tags, or was written by a cached function."""
    return header[:1] == bytes([MAGIC]) and (not is_encoded_value(header) or any(header[-2:]))


def _execute_all(requests: list[Request[Any]]) -> Steps[list[Any]]:
    replies: list[Any] = (yield SendAll(requests)) if requests else []
    for reply in replies:
        if isinstance(reply, Exception):
            raise reply
    return replies
