"""Storage for a framework's own cache API: full keys, no loaders, and integers that can be incremented."""

import logging
from collections import deque
from collections.abc import Collection, Iterable, Mapping, Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import (
    ClusterError,
    NoPermissionError,
    ResponseError,
    UsageError,
    WrongTypeError,
    error_from_reply,
    raise_first_error,
)
from pycluster.client.key_names import describe_key, describe_keys
from pycluster.client.patterns.cache.tags import Tags, invalidate_tag_keys, tags_in
from pycluster.client.patterns.django.add_markers import AddMarkers, find_not_added, marker_key
from pycluster.client.patterns.django.near_registry import drop_copies
from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.freshness.recording import check_plain_read
from pycluster.client.patterns.locks.shared_names import (
    preserve_probed_lock,
    probe_lock,
    release_deleted_lock,
)
from pycluster.client.patterns.near.store import MISSING
from pycluster.client.patterns.steps.confirmation import confirm_deletions
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, is_redis_py_lock_token
from pycluster.client.patterns.steps.outages import raise_for_batch
from pycluster.client.patterns.steps.scripts import AWAIT_DELETION_LUA, Script, is_refused
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, read_request, write_request
from pycluster.client.patterns.values.compare_and_set import CompareAndSet, Swap
from pycluster.client.patterns.values.envelope import (
    ENVELOPE_BYTES_MAX,
    FLAG_COMPRESSED,
    FLAG_ERROR,
    FOREVER_MS,
    HEADER_BYTES,
    MAGIC,
    Entry,
    fresh_until_of,
    has_fingerprint,
    is_multipart,
    pack_envelope,
    parse_envelope,
    parse_if_value,
    plain_header,
    stored_tags,
    tag_list_bytes,
)
from pycluster.client.patterns.values.parts import free_parts, part_keys, read_references
from pycluster.client.patterns.values.values import ValueCodec
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.command_table import IDEMPOTENT, WRITE
from pycluster.client.protocol.request import KeyReads, KeyUnlinks, Request
from pycluster.client.routing.outages import assess_failure
lazy from pycluster.client.patterns.django.near import SharedNearCache

log = logging.getLogger(__name__)

type _Near = SharedNearCache | None  # attrs would import the class to evaluate an annotation

_INCREMENT_SCRIPT: Final = Script(
    """
if redis.call('EXISTS', KEYS[1]) == 0 then return false end
local total = redis.pcall('INCRBY', KEYS[1], ARGV[1])
if type(total) == 'number' and math.abs(total) >= 2^53 then return redis.call('GET', KEYS[1]) end
return total
"""
)
"""Returns a large total as a string, because Lua's numbers are doubles."""
_DELETE_SCRIPT: Final = Script(
    f"""
{AWAIT_DELETION_LUA}
if ARGV[2] then
    local marker = redis.pcall('GET', ARGV[1])
    if type(marker) == 'string' and marker ~= ARGV[2] then return 0 end
end
if ARGV[1] then redis.pcall('UNLINK', ARGV[1]) end
local head = redis.pcall('GETRANGE', KEYS[1], 0, 32)
if #head < {HEADER_BYTES} then return redis.call('UNLINK', KEYS[1]) end
if head:byte(1) == {MAGIC} then
    local tag_bytes = head:byte({HEADER_BYTES - 1}) * 256 + head:byte({HEADER_BYTES})
    if tag_bytes == 0 and head:byte(3) <= {FLAG_COMPRESSED} then return redis.call('UNLINK', KEYS[1]) end
    head = redis.call('GETRANGE', KEYS[1], 0, tag_bytes + 63)
end
redis.call('UNLINK', KEYS[1])
return head
"""
)
"""Returns the number of deleted keys, or the value's start with all its tags and any reference to parts.

It optionally takes the key of the marker of ``add``, and the only marker despite which it may delete.
"""
_PERSISTENT_TAG_TTL_MS: Final = 50 * 365 * 86_400_000
"""The TTL of the tags of a value that never expires."""
_PLAIN_HEADERS: Final = frozenset(plain_header(code) for code in range(256) if code != ord("l"))
"""The code ``l`` marks a load lock."""
_COMPRESSED_HEADERS: Final = frozenset(
    pack_envelope(b"", code=code, flags=FLAG_COMPRESSED, fresh_until_ms=FOREVER_MS) for code in range(256)
)
_INTEGER_BYTES_MAX: Final = len(str(-(2**63)))
_DELETED_START_BYTES: Final = 900
"""How much ``delete`` reads of a value without a script, to report whether its tags were valid."""
_UNREADABLE_KEYS_MAX: Final = 64
_START_BYTES: Final = 33
"""Longer than an integer, the header of an envelope, and a lock's token."""


@attrs.define
class Encoded:
    """A value that :meth:`PlainValues.encode` has already encoded."""

    raw: bytes


@attrs.define(eq=False)
class PlainValues:
    """The steps that implement the Django cache operations.

    Attributes:
        values: Encodes and decodes stored values. Integers bypass it and are stored as native Redis integers,
            unless they have tags.
        tag_prefix: Prepended to the keys of tags.
        near: The near cache, if any.
        markers: The markers of ``add``.
        may_clear_by_script: False once a server has refused the script of ``clear``.
    """

    values: ValueCodec
    tag_prefix: str = ""
    near: _Near = None
    markers: AddMarkers = attrs.field(factory=AddMarkers, init=False)
    may_clear_by_script: bool = attrs.field(default=True, init=False)
    _cas: CompareAndSet = attrs.field(factory=CompareAndSet, init=False)
    _unreadable: deque[str] = attrs.field(factory=lambda: deque(maxlen=_UNREADABLE_KEYS_MAX), init=False)
    """The latest keys whose values failed to decode. ``add`` replaces them even if their header is valid."""
    _may_probe_locks: bool = attrs.field(default=True, init=False)
    _may_run_scripts: bool = attrs.field(default=True, init=False)
    _has_seen_parts: bool = attrs.field(default=False, init=False)
    """Whether this process has read a value that an earlier release split. Writes then check for parts."""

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
            log.warning("treating %s as a cache miss: %s", describe_key(key), exc)
            self._unreadable.append(key)
            return default

    def get_many(self, keys: Mapping[str, Any], fail_open: bool = False) -> Steps[dict[Any, Any]]:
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
                    try:
                        value = yield from self.resolve(key, raw, MISSING)
                    except ClusterError as exc:
                        if not (fail_open and assess_failure(exc).falls_back):
                            raise
                if value is not MISSING:
                    found[name] = value
        return found

    def encode(self, value: Any, tags: bytes = b"") -> bytes:
        """Return the digits of an integer, or else an envelope. Raises SerializationError."""
        if type(value) is int and -(2**63) <= value < 2**63 and not tags:
            return b"%d" % value
        code, payload = self.values.codec.dumps(value)
        limit = self.values.compress_above
        if not tags and len(payload) <= (ENVELOPE_BYTES_MAX - HEADER_BYTES if limit is None else limit):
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
        if is_multipart(raw):
            self._has_seen_parts = True
        if not isinstance(entry, Entry) or entry.flags & FLAG_ERROR:
            return None
        is_valid = not entry.tags or (
            yield from tags_in(self.tag_prefix, entry.tags).has_versions(entry.tags)
        )
        return entry if is_valid else None

    def tag_versions(self, tags: Iterable[str], ttl_ms: int | None) -> Steps[bytes]:
        """Return the current versions of tags, for :meth:`add`. Raises UsageError for an invalid name."""
        return Tags.of(self.tag_prefix, tags or ()).ensure_versions(_tag_ttl_ms(ttl_ms))

    def invalidate(self, tag_keys: Collection[str], done: dict[str, Any] | None = None) -> Steps[None]:
        """Invalidate all values that have any of these tags. See :meth:`set` for ``done``."""
        try:
            yield from invalidate_tag_keys(list(tag_keys), done)
        finally:
            drop_copies(tag_keys)

    def set(
        self,
        values: Mapping[str, Any],
        ttl_ms: int | None,
        tags: Iterable[str] = (),
        nx: bool = False,
        xx: bool = False,
        done: dict[str, Any] | None = None,
    ) -> Steps[bool]:
        """Set keys, and return whether all were set. Locks with the same names remain held.

        Args:
            values: The value of each key.
            ttl_ms: The TTL, None for no expiry, or 0 to delete the keys. Without ``done``, the result is
                then whether they existed.
            tags: The values' tags.
            nx: Set a single key only if it has no valid value.
            xx: Set a single key only if it has a valid value.
            done: If only some commands fail, this dict receives the reply for each other key.
        """
        if nx:
            if xx:
                raise UsageError("nx and xx are mutually exclusive")
            ((key, value),) = values.items()
            versions = (yield from self.tag_versions(tags, ttl_ms)) if tags else b""
            return (yield from self.add(key, value, ttl_ms, versions, may_be_lock=True))
        if xx and not (yield from self.exists(*values)):
            return False
        if ttl_ms == 0:
            return all((yield from self.delete(values, done))) or done is not None
        versions = (yield from self.tag_versions(tags, ttl_ms)) if tags else b""
        options, access = _set_options(ttl_ms, "XX" if xx else ""), WRITE if xx else IDEMPOTENT
        requests = read_references(values) if self._has_seen_parts else []
        reads = len(requests)
        requests += self.markers.expiry_requests(values, ttl_ms)
        first = len(requests)
        for key, value in values.items():
            raw = value.raw if type(value) is Encoded else self.encode(value, versions)
            requests.append(Request(("SET", key, raw, *options), key, access, None, True))
        end = len(requests)
        if self._may_probe_locks:
            requests += map(probe_lock, values)
        try:
            replies = yield SendAll(requests)
        finally:
            drop_copies(values)
        stored, probes = replies[first:end], replies[end:]
        if any(probes):
            yield from self._preserve_locks(zip(values, stored, probes, strict=True))
        raise_for_batch(values, stored, done)
        if first:
            self.markers.record_expiries(replies[reads:first])
        if reads:
            yield from free_parts(values, replies[:reads])
        return None not in stored

    def delete_outdated(self, keys: Collection[str]) -> Steps[None]:
        """Delete the values that a failed write or deletion has left, but no locks with the same names."""
        yield from self.delete((yield from self._find_values(list(keys))))

    def replay_deletions(self, called_us: Mapping[str, int]) -> Steps[None]:
        """Like :meth:`delete_outdated`, but keep the keys that ``add`` has set since their monotonic time."""
        if not (keys := (yield from self._find_values(list(called_us)))):
            return
        if (markers := (yield from find_not_added({key: called_us[key] for key in keys}))) is None:
            yield from self.delete(keys)
        elif markers:
            requests = [_DELETE_SCRIPT.request([key], marker_key(key), one) for key, one in markers.items()]
            try:
                heads = yield SendAll(requests)
            finally:
                drop_copies(markers)
            yield from free_parts(markers, heads)
            raise_for_batch(markers, heads, None)

    def _find_values(self, keys: list[str]) -> Steps[list[str]]:
        """Return the keys that hold values, once no failover can bring back the missing keys."""
        starts = dict(zip(keys, (yield from self.read_starts(keys)), strict=True))
        yield from confirm_deletions([key for key, raw in starts.items() if raw == b""])
        return [key for key, raw in starts.items() if raw and (raw[0] == MAGIC or is_integer(raw))]

    def _preserve_locks(self, writes: Iterable[tuple[str, Any, Any]]) -> Steps[None]:
        """Preserve the overwritten locks, given each key with the replies to its SET and its probe."""
        for key, stored, probe in writes:
            if not probe or not stored or isinstance(stored, Exception) or isinstance(probe, WrongTypeError):
                continue
            try:
                yield from preserve_probed_lock(key)
            except NoPermissionError as exc:
                log.info("no longer checking for locks, because this user cannot access them: %s", exc)
                self._may_probe_locks = False
                return

    def add(
        self, key: str, value: Any, ttl_ms: int | None, versions: bytes = b"", *, may_be_lock: bool = False
    ) -> Steps[bool]:
        """Set a missing key, and return whether it was missing. See :meth:`tag_versions` for ``versions``.

        With ``may_be_lock``, no deletion that was queued earlier deletes the key.
        """
        check_plain_read(key)
        if ttl_ms == 0:
            return not (yield from self.exists(key))
        raw, options = self.encode(value, versions), _set_options(ttl_ms, "NX")
        script = self.markers.add_request(key, raw, ttl_ms, options) if may_be_lock else None
        if script is not None:
            reply = yield from self._set_if_missing(key, script)
            if type(reply) is bytes:
                self.markers.warn_unmarked(reply.decode(errors="replace"))
            if not is_refused(reply):
                return bool(raise_first_error([reply])[0])
        stored = yield from self._set_if_missing(key, write_request("SET", key, raw, *options))
        if isinstance(stored, Exception):
            raise stored
        if script is not None:  # the script was refused, and not the key
            self.markers.may_run_scripts = False
            self.markers.warn_unmarked("scripts are refused")
        return bool(stored)

    def _set_if_missing(self, key: str, request: Request[Any]) -> Steps[Any]:
        """Return the reply to a request that acts as ``SET NX``, which may be an error."""
        try:
            start, stored = yield SendAll([_read_start(key), request])
            if stored is None and (not self._is_plain(start) or key in self._unreadable):
                stored = yield from self._replace_unreadable(key, request)
        finally:
            drop_copies((key,))
        return stored

    def _is_plain(self, start: object) -> bool:
        """Return whether a reply starts a value that has no tags, no parts and a known serializer."""
        if type(start) is not bytes:
            return False
        if (header := start[:HEADER_BYTES]) in _PLAIN_HEADERS or header in _COMPRESSED_HEADERS:
            return self.values.codec.can_load(start[3])
        return is_integer(start)

    def _replace_unreadable(self, key: str, set_request: Request[Any]) -> Steps[Any]:
        """Delete a value that :meth:`get` treats as missing, and return the reply to another ``SET NX``."""
        try:
            raw = yield Send(read_request("GET", key))
            if raw is None or is_lock_token(raw):
                return False
            if (yield from self._decode_value(key, raw, MISSING)) is not MISSING:
                return False
        except UnreadableValueError as exc:
            log.debug("replacing %s: %s", describe_key(key), exc)
        except WrongTypeError:
            return False
        _, stored = yield from self._cas.execute([Swap(key, raw)], [set_request], cleanup=True)
        return stored

    def move(self, key: str, new_key: str) -> Steps[bool]:
        """Move a value together with its TTL and tags, and return whether it exists."""
        try:
            replies = yield SendAll([read_request("GET", key), read_request("PTTL", key)])
            raw, ttl_ms = raise_first_error(replies)
            if (value := self.decode_plain(raw)) is MISSING and raw is not None:
                value = yield from self._decode_value(key, raw, MISSING)
        except UnreadableValueError, WrongTypeError:
            return False
        if value is MISSING:
            return False
        ttl_ms = None if ttl_ms == -1 else max(0, ttl_ms)
        # A loader's result must keep its fingerprint and its classes, which `value` may lack.
        is_unchanged = self._is_plain(raw) or has_fingerprint(raw)
        moved = raw if is_unchanged else self.encode(value, stored_tags(raw))
        yield from self.set({new_key: Encoded(moved)}, ttl_ms)
        try:
            yield Send(Request(("UNLINK", key), key, WRITE))
        finally:
            drop_copies((key,))
        if is_multipart(raw):
            yield from free_parts([key], [raw])
        return True

    def touch(self, key: str, ttl_ms: int | None) -> Steps[bool]:
        """Set a key's TTL and return whether the key exists."""
        if ttl_ms == 0:
            return (yield from self.delete_one(key))
        expiries = self.markers.expiry_requests((key,), ttl_ms)
        try:
            replies = yield SendAll([*expiries, _read_before_write(key), _set_expiry(key, ttl_ms)])
        finally:
            drop_copies((key,))
        start, changed = raise_first_error(replies[-2:])
        self.markers.record_expiries(replies[:-2])
        if _may_be_invalid(start) or is_multipart(start):
            if (entry := (yield from self._read_valid_entry(key))) is None:
                return False
            yield from tags_in(self.tag_prefix, entry.tags).ensure_versions(_tag_ttl_ms(ttl_ms))
            raise_first_error((yield SendAll([_set_expiry(part, ttl_ms) for part in part_keys(key, entry)])))
        return bool(start and (changed or ttl_ms is None))  # PERSIST returns 0 for a key without an expiry

    def ttl_ms(self, key: str) -> Steps[int | None]:
        """Return a key's TTL, None if it never expires, or 0 if it does not exist."""
        check_plain_read(key)
        ttl_ms, start = yield SendAll([read_request("PTTL", key), _read_start(key)])
        raise_first_error([one for one in (ttl_ms, start) if not isinstance(one, WrongTypeError)])
        if type(start) is bytes and _may_be_invalid(start) and not (yield from self._read_valid_entry(key)):
            return 0
        return None if ttl_ms == -1 else max(0, ttl_ms)

    def exists(self, key: str) -> Steps[bool]:
        """Return whether the key exists, unless its value has been invalidated or has a foreign format."""
        check_plain_read(key)
        try:
            start = yield Send(_read_start(key))
        except WrongTypeError:
            return True
        if not start or self._is_plain(start) or is_lock_token(start):
            return bool(start)
        entry = yield from self._read_valid_entry(key)
        return entry is not None and self.values.codec.can_load(entry.code)

    def _read_valid_entry(self, key: str) -> Steps[Entry | None]:
        raw = yield Send(read_request("GET", key))
        try:
            return None if raw is None else (yield from self._valid_entry(raw))
        except UnreadableValueError:
            return None

    def delete(self, keys: Collection[str], done: dict[str, Any] | None = None) -> Steps[list[int]]:
        """Delete keys, and return 1 for each key that existed and 0 for each other key.

        See :meth:`set` for ``done``.
        """
        reads = read_references(keys) if self._has_seen_parts else []
        before = reads + self.markers.expiry_requests(keys, 0)
        unlinks = KeyUnlinks(list(keys))
        try:
            replies: list[Any] = yield SendAll([*before, *unlinks] if before else unlinks)
        finally:
            drop_copies(keys)
        counts: list[Any] = replies[len(before) :]
        if accelerator.find_instances(counts, Exception):
            raise_for_batch(keys, counts, done)
        self.markers.record_expiries(replies[len(reads) : len(before)])
        if reads:
            yield from free_parts(keys, replies[: len(reads)])
        return counts

    def delete_one(self, key: str) -> Steps[bool]:
        """Delete a key and return whether it existed, unless its value had been invalidated."""
        args = (marker_key(key),) if self.markers.is_enabled else ()
        try:
            head = (
                yield Send(_DELETE_SCRIPT.request([key], *args))
                if self._may_run_scripts
                else _delete_step(key)
            )
        except ClusterError as exc:
            if not (is_refused(exc) or is_refused(exc.__cause__)):  # the cause is the reply to a retry
                raise
            head = yield _delete_step(key)
            self._may_run_scripts = isinstance(head[1], Exception)  # the key itself may be denied
        finally:
            drop_copies((key,))
        if type(head) is list:
            (deleted,) = raise_first_error(head[1:])
            head = head[0] if deleted and type(head[0]) is bytes else deleted
        if type(head) is int or head[:HEADER_BYTES] in _PLAIN_HEADERS:
            return bool(head)
        yield from release_deleted_lock(key, head)
        yield from free_parts([key], [head])
        tags = stored_tags(head)
        if tags and len(tags) < tag_list_bytes(head):
            log.warning(
                "delete() checked only the first tags of %s; allow this user to run scripts",
                describe_key(key),
            )
            tags = tags[: tags.rfind(b"\n") + 1]
        return (yield from tags_in(self.tag_prefix, tags).has_versions(tags))

    def read_starts(self, keys: Sequence[Any]) -> Steps[list[bytes | None]]:
        """Return each key's first bytes, which are empty for a missing key and None for another data type."""
        starts = yield SendAll([_read_start(key) for key in keys])
        for start in starts:
            if type(start) is bytes:
                self._has_seen_parts = self._has_seen_parts or is_multipart(start)
            elif not isinstance(start, WrongTypeError):
                raise start
        return [None if isinstance(start, WrongTypeError) else start for start in starts]

    def increment(self, key: str, delta: int, may_create: bool = False) -> Steps[int]:
        """Increment an integer. A missing or invalidated value counts as 0, or else raises ValueError."""
        check_plain_read(key)
        try:
            total = yield Send(_INCREMENT_SCRIPT.request([key], delta))
        except ResponseError as exc:
            if "not an integer" not in exc.message:
                raise
            total, raw = None, (yield Send(read_request("GET", key)))
            if raw is not None:
                if (entry := parse_if_value(raw)) is None or not entry.tags:
                    raise
                if (yield from self._valid_entry(raw)) is not None:
                    names = list(tags_in(self.tag_prefix, entry.tags).names)
                    raise error_from_reply(
                        f"ERR cannot increment {describe_key(key)}, because it has the tags "
                        f"{describe_keys(names)}; set it without tags"
                    ) from exc
        finally:
            drop_copies((key,))
        if total is None and may_create:
            yield from self.add(key, 0, None)  # replaces an invalidated value
            try:
                total = yield Send(write_request("INCRBY", key, delta))
            finally:
                drop_copies((key,))
        if total is None:
            raise ValueError(f"Key '{describe_key(key)}' not found")
        return int(total)


def is_encoded_value(start: bytes) -> bool:
    """Return whether a string's first bytes are those of a Django cache's value other than an integer."""
    return fresh_until_of(start) == FOREVER_MS


def is_integer(start: bytes) -> bool:
    """Return whether a string's first bytes are a complete integer."""
    return len(start) <= _INTEGER_BYTES_MAX and start.removeprefix(b"-").isdigit()


def is_lock_token(start: bytes) -> bool:
    """Return whether a string's first bytes are the token of a ``Lock``, or of a lock in redis-py's style."""
    return start.startswith(LOCK_OWNER_PREFIX.encode()) or is_redis_py_lock_token(start)


def _read_through_copies(near: SharedNearCache, keys: Iterable[str]) -> Steps[Iterable[Any]]:
    """Return each key's local copy, or else the reply to its GET."""
    replies = {key: near.lookup(key) for key in keys}
    if remote := [key for key, raw in replies.items() if raw is MISSING]:
        for key, raw in zip(remote, (yield SendAll(KeyReads(remote))), strict=True):
            replies[key] = raw
            near.record_read(key, raw)
    return replies.values()


def _tag_ttl_ms(ttl_ms: int | None) -> int:
    return _PERSISTENT_TAG_TTL_MS if ttl_ms is None else ttl_ms


def _set_options(ttl_ms: int | None, condition: str) -> tuple[str | int, ...]:
    expiry = () if ttl_ms is None else ("PX", ttl_ms)
    return (*expiry, condition) if condition else expiry


def _set_expiry(key: str, ttl_ms: int | None) -> Request[Any]:
    return write_request("PERSIST", key) if ttl_ms is None else write_request("PEXPIRE", key, ttl_ms)


def _read_start(key: str) -> Request[Any]:
    return Request(("GETRANGE", key, 0, _START_BYTES - 1), key, IDEMPOTENT, None, True, (), 0, None, False)


def _read_before_write(key: str, size: int = _START_BYTES) -> Request[Any]:
    """Read a key's first bytes with an idempotency token, so that a retry does not see the write."""
    return Request(("GETRANGE", key, 0, size - 1), key, IDEMPOTENT, None, True, (), 0, None, True)


def _delete_step(key: str) -> SendAll:
    return SendAll([_read_before_write(key, _DELETED_START_BYTES), write_request("UNLINK", key)])


def _may_be_invalid(start: bytes) -> bool:
    """Return whether a string starts like a value with tags, or like one that a cached function wrote."""
    header = start[:HEADER_BYTES]
    if not header or header in _PLAIN_HEADERS:
        return False
    return header[0] == MAGIC and (not is_encoded_value(header) or any(header[-2:]))
