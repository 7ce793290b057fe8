"""Cached values whose change is still in the write-behind journal.

Without such a value, readers would load the old value from the database. It therefore has no expiry, and
has a flag that protects it from eviction on a pycluster node (``crates/store/src/evict/coordination.rs``).
Once the change is written, the value is *settled*: it loses the flag and gets its TTL, and any older value
under its key is deleted.

A value can outlive its change, if a failover loses the change or a process dies. A second key therefore holds
the change's ID and the name of the journal, where readers verify a value that is unconfirmed or has passed
its TTL. That key remains until the change has left the journal, because until then it may be written again.
"""

import logging
import struct
from collections.abc import Collection, Mapping, Sequence
from typing import Any, Final

from pycluster.client.errors import (
    ClusterError,
    NoPermissionError,
    ResponseError,
    WrongTypeError,
    raise_first_error,
)
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.locks.shared_names import preserve_lock, release_deleted_lock
from pycluster.client.patterns.steps.confirmation import confirm_deletions
from pycluster.client.patterns.steps.keys import LOCK_OWNER_PREFIX, same_slot_key
from pycluster.client.patterns.steps.scripts import AWAIT_DELETION_LUA, Script, is_refused
from pycluster.client.patterns.steps.steps import Send, SendAll, Steps, read_request, write_request
from pycluster.client.patterns.values.envelope import (
    FLAG_JOURNALED,
    FLAG_MULTIPART,
    FLAG_UNCONFIRMED,
    FLAG_UNWRITTEN,
    HEADER_BYTES,
    MAGIC,
    PROTECTED_PREFIX,
    Entry,
)
from pycluster.client.patterns.values.parts import free_parts, read_references
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

type EntryId = tuple[int, int]
"""A change's ID in the journal, which is its stream entry ID. IDs increase over time."""

_ENTRY_ID_STRUCT: Final = struct.Struct(">QQ")
_JOURNAL_NAME_TTL_MS: Final = 86_400_000
"""Removes the key with the journal's name if the writer dies after it has retired the change."""
_EVALSHA_BYTES_MAX: Final = 65_536
_START_BYTES: Final = 64
"""Longer than a lock's token."""

# KEYS are the value's key and the key with the journal's name. ARGV[1] is the ID of a change.
# `order` is positive if the stored value is from a later change, and 0 if it is from this change.
_READ_HEADER_LUA: Final = f"""
local header = redis.pcall('GETRANGE', KEYS[1], 0, {HEADER_BYTES - 1})
local is_envelope = #header >= 4 and header:byte(1) == {MAGIC}
local flags, order = is_envelope and header:byte(3) or 0, -1
local function has(flag) return math.floor(flags / flag) % 2 == 1 end
if has({FLAG_JOURNALED}) then
    local at = {HEADER_BYTES} + header:byte(-2) * 256 + header:byte(-1)
    local id = redis.call('GETRANGE', KEYS[1], at, at + 15)
    for index = 1, 16 do
        order = (id:byte(index) or 0) - ARGV[1]:byte(index)
        if order ~= 0 then break end
    end
end
"""
_PUT_SCRIPT: Final = Script(
    _READ_HEADER_LUA
    + f"""
if order >= 0 then return end
local is_lock = redis.call('GETRANGE', KEYS[1], 0, {len(LOCK_OWNER_PREFIX) - 1}) == '{LOCK_OWNER_PREFIX}'
local replaced = (is_lock or has({FLAG_MULTIPART})) and redis.call('GET', KEYS[1])
redis.call('SET', KEYS[2], ARGV[3])
redis.call('SET', KEYS[1], ARGV[2])
return replaced or nil
""",
    repeatable=True,
)
# A script that has started to write is not stopped by a full memory, so SETRANGE is never the first write.
_CONFIRM_SCRIPT: Final = Script(
    _READ_HEADER_LUA
    + f"""
if order == 0 and has({FLAG_UNCONFIRMED}) then
    redis.call('PERSIST', KEYS[1])
    redis.call('SETRANGE', KEYS[1], 2, string.char(flags - {FLAG_UNCONFIRMED}))
end
""",
    repeatable=True,
)
# A value without a journal entry ID, and a load in progress, may come from the database before the write.
_SETTLE_SCRIPT: Final = Script(
    _READ_HEADER_LUA
    + f"""
if order > 0 then return 1 end
redis.call('PEXPIRE', KEYS[2], ARGV[3])
if order < 0 then
    if is_envelope then redis.call('UNLINK', KEYS[1]) end
    return 0
end
if has({FLAG_UNWRITTEN}) then
    local fresh_until = 0
    for at = 5, 12 do fresh_until = fresh_until * 256 + header:byte(at) end
    redis.call('PEXPIRE', KEYS[1], string.format('%.0f', fresh_until - ARGV[2]))
    if has({FLAG_UNCONFIRMED}) then flags = flags - {FLAG_UNCONFIRMED} end
    if redis.call('EXISTS', KEYS[1]) == 1 then
        redis.call('SETRANGE', KEYS[1], 2, string.char(flags - {FLAG_UNWRITTEN}))
    end
end
return 1
""",
    repeatable=True,
)
_WITHDRAW_SCRIPT: Final = Script(
    _READ_HEADER_LUA
    + f"if order == 0 and has({FLAG_UNWRITTEN}) then redis.call('UNLINK', KEYS[1], KEYS[2]) end",
    repeatable=True,
)
# ARGV[1] is a load lock or a value, and ARGV[2] is its TTL. A value takes the place of an unwritten value,
# with its ID and flags. A load lock cannot do that.
REPLACE_SCRIPT: Final = Script(
    f"""
local start, new = redis.pcall('GETRANGE', KEYS[1], 0, {_START_BYTES - 1}), ARGV[1]
if type(start) ~= 'string' then start = '' end
local function has(envelope, flag) return envelope:byte(3) % (2 * flag) >= flag end
local is_envelope = #start >= {HEADER_BYTES} and start:byte(1) == {MAGIC}
if is_envelope and has(start, {FLAG_MULTIPART}) then start = redis.call('GET', KEYS[1]) end
if not is_envelope or not has(start, {FLAG_UNWRITTEN}) then
    redis.call('SET', KEYS[1], new, 'PX', ARGV[2])
    return start
end
if new:sub(4, 4) == 'l' then return false end
local function id_offset(envelope)
    return {HEADER_BYTES} + envelope:byte({HEADER_BYTES - 1}) * 256 + envelope:byte({HEADER_BYTES})
end
local id, at = redis.call('GETRANGE', KEYS[1], id_offset(start), id_offset(start) + 15), id_offset(new)
local flags = new:byte(3) + {FLAG_JOURNALED | FLAG_UNWRITTEN}
if has(start, {FLAG_UNCONFIRMED}) then flags = flags + {FLAG_UNCONFIRMED} end
redis.call('SET', KEYS[1], new:sub(1, 2) .. string.char(flags) .. new:sub(4, at) .. id .. new:sub(at + 1))
return start
""",
    repeatable=True,
)
_DELETE_SCRIPT: Final = Script(
    f"""
{AWAIT_DELETION_LUA}
local start = redis.pcall('GETRANGE', KEYS[1], 0, 2)
if #start < 3 or start:byte(1) ~= {MAGIC} or start:byte(3) % {2 * FLAG_UNWRITTEN} < {FLAG_UNWRITTEN} then
    return redis.call('UNLINK', KEYS[1])
end
redis.call('PERSIST', KEYS[1])
redis.call('SETRANGE', KEYS[1], 4, string.rep('\\0', 8))
return 1
""",
    repeatable=True,
)
"""Deletes a key. An unwritten value only becomes stale, so that it is deleted when it is settled."""


def put(key: str, envelope: bytes, entry_id: EntryId, journal_key: str) -> Steps[None]:
    """Store an unwritten value, unless the key holds the value of a later change."""
    journal_name = PROTECTED_PREFIX + _ENTRY_ID_STRUCT.pack(*entry_id) + encode(journal_key)
    replaced = yield Send(_request(_PUT_SCRIPT, key, entry_id, envelope, journal_name))
    yield from preserve_lock(key, replaced)
    yield from free_parts([key], [replaced])


def replace(key: str, envelope: bytes, ttl_ms: int) -> Steps[bytes | None]:
    """Store a value or a load lock. A value that replaces an unwritten one does not expire before the write.

    Returns:
        The first bytes of the replaced string, or empty bytes. None if nothing was stored, because the key
        holds an unwritten value and ``envelope`` is a load lock.
    """
    start: bytes | None
    request = REPLACE_SCRIPT.request([key], envelope, ttl_ms)
    request.use_token = None
    if len(envelope) > _EVALSHA_BYTES_MAX:  # NOSCRIPT would cause a second upload
        request.args = ("EVAL", REPLACE_SCRIPT.source, *request.args[2:])
    try:
        start = yield Send(request)
    except ResponseError as exc:
        if not is_refused(exc):
            raise
        request = write_request("SET", key, envelope, "PX", ttl_ms, repeatable=True)
        try:
            start = (yield Send(request.replace(args=(*request.args, "GET")))) or b""
        except WrongTypeError:  # only a SET without GET replaces another data type
            start = b""
            yield Send(request)
    yield from preserve_lock(key, start)
    yield from free_parts([key], [start])
    return start


def has_pending_change(key: str) -> Steps[bool]:
    """Return whether a journal may still write ``key``. Withdraw a value whose change is lost."""
    try:
        location = yield from _locate_change(key)
    except NoPermissionError:  # `replace` still detects an unwritten value
        return False
    if location is None:
        return False
    try:
        if (yield from _is_in_journal(*location)):
            return True
    except ClusterError as exc:
        log.info(
            "assuming that %s has a pending change, because its journal is unavailable: %s",
            describe_key(key),
            exc,
        )
        return True
    yield from withdraw(key, location[1])
    return False


def confirm(key: str, entry_id: EntryId) -> Steps[None]:
    """Record that a change was still in the journal after its value had been stored."""
    yield Send(_request(_CONFIRM_SCRIPT, key, entry_id))


def settle(written: Mapping[str, EntryId], *, is_retired: bool) -> Steps[set[str]]:
    """Settle the cached values of changes that have reached the database.

    Args:
        written: The ID of the written change, by full cache key.
        is_retired: Whether the changes have left the journal.

    Returns:
        The keys that held neither the value of their change nor a later value.
    """
    args = clock.unix_ms(), 0 if is_retired else _JOURNAL_NAME_TTL_MS
    requests = [_request(_SETTLE_SCRIPT, key, entry_id, *args) for key, entry_id in written.items()]
    replies = raise_first_error((yield SendAll(requests)) if requests else [])
    return {key for key, is_cached in zip(written, replies, strict=True) if not is_cached}


def withdraw(key: str, entry_id: EntryId) -> Steps[None]:
    """Delete the value of a change, unless that value has been settled or replaced."""
    yield Send(_request(_WITHDRAW_SCRIPT, key, entry_id))


def verify(key: str, entry: Entry, now_ms: int) -> Steps[bool]:
    """Return whether an unwritten value may be served. Withdraw it if its change has left the journal."""
    is_confirmed, entry_id = not entry.flags & FLAG_UNCONFIRMED, entry.entry_id
    if entry_id is None or (is_confirmed and now_ms < entry.fresh_until_ms):
        return True
    try:
        location = yield from _locate_change(key)
        if location is not None and (yield from _is_in_journal(location[0], entry_id)):
            return True
    except ClusterError as exc:
        if not is_confirmed:
            raise
        log.info(
            "serving the unwritten value of %s, although its journal is unavailable: %s",
            describe_key(key),
            exc,
        )
        return True
    yield from withdraw(key, entry_id)
    return False


def delete_values(keys: Sequence[str], *, cleanup: bool = False) -> Steps[int]:
    """Delete cached values, and return how many existed. An unwritten value is deleted once it is written."""
    # `PEXPIRE 0 XX` deletes only a key with an expiry: every cached value, except an unwritten value.
    # A retry after a lost reply may undercount, but leaving a key undeleted would be worse.
    requests: list[Request[Any]] = []
    for key in keys:
        requests += read_references([key])
        requests += read_request("EXISTS", key), write_request("PEXPIRE", key, 0, "XX", repeatable=True)
    replies = yield SendAll(requests, cleanup)
    deleted, remaining = 0, []
    for key, end, exists, is_deleted in zip(keys, replies[::3], replies[1::3], replies[2::3], strict=True):
        if is_deleted == 1:
            deleted += 1
            yield from release_deleted_lock(key, end)
        elif isinstance(is_deleted, Exception) and not is_refused(is_deleted):
            raise is_deleted
        elif exists != 0:
            remaining.append(key)
    yield from free_parts(keys, replies[::3])
    if not remaining:
        return deleted
    requests = [_DELETE_SCRIPT.request([key]).replace(use_token=None) for key in remaining]
    replies = yield SendAll(requests, cleanup)
    if any(map(is_refused, replies)):
        replies = yield SendAll([write_request("UNLINK", key, repeatable=True) for key in remaining], cleanup)
    return deleted + sum(raise_first_error(replies))


def delete_outdated(keys: Collection[str]) -> Steps[None]:
    """Like :func:`delete_values`, but delete no locks or other data with the same names."""
    starts = yield SendAll([read_request("GETRANGE", key, 0, 0) for key in keys])
    raise_first_error([start for start in starts if not isinstance(start, WrongTypeError)])
    found = dict(zip(keys, starts, strict=True))
    yield from delete_values([key for key, start in found.items() if start == bytes([MAGIC])])
    yield from confirm_deletions([key for key, start in found.items() if start == b""])


def format_entry_id(entry_id: EntryId) -> str:
    """Return an entry ID as stream commands take it."""
    return "{}-{}".format(*entry_id)


def _locate_change(key: str) -> Steps[tuple[bytes, EntryId] | None]:
    """Return the journal's key and the ID of the latest change that was cached under ``key``."""
    stored = yield Send(read_request("GET", _journal_name_key(key)))
    if stored is None:
        return None
    location = stored.removeprefix(PROTECTED_PREFIX)
    return location[_ENTRY_ID_STRUCT.size :], _ENTRY_ID_STRUCT.unpack_from(location)


def _is_in_journal(journal_key: Any, entry_id: EntryId) -> Steps[bool]:
    stream_id = format_entry_id(entry_id)
    return bool((yield Send(read_request("XRANGE", journal_key, stream_id, stream_id))))


def _journal_name_key(key: str) -> str:
    return same_slot_key(key, ":journal")


def _request(script: Script, key: str, entry_id: EntryId, *args: bytes | int) -> Request[Any]:
    return script.request([key, _journal_name_key(key)], _ENTRY_ID_STRUCT.pack(*entry_id), *args)
