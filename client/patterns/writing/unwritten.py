"""Cached values whose change is still in the write-behind journal.

Without such a value, readers would load the old value from the database. It therefore carries a flag, which
protects it from eviction on a pycluster node (``crates/store/src/evict/coordination.rs``). Once the change is
written, the value is *settled*: it loses the flag, and any older value under its key is deleted.

Until then, the value has a lease in addition to its TTL, which the journal's writer renews. It does not
simply lack an expiry, because it would remain forever if a failover lost its change.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final, TypeAlias

from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import SendAll, Steps
from pycluster.client.patterns.values.envelope import FLAG_JOURNALED, FLAG_UNWRITTEN, HEADER_BYTES, MAGIC
from pycluster.client.protocol.request import Request
from pycluster.runtime import clock

EntryId: TypeAlias = tuple[int, int]
"""A change's ID in the journal, which is its stream entry ID. IDs increase over time."""

LEASE_MS: Final = 3_600_000

_READ_HEADER_LUA: Final = f"""
if redis.call('TYPE', KEYS[1]).ok ~= 'string' then return 0 end
local header = redis.call('GETRANGE', KEYS[1], 0, {HEADER_BYTES - 1})
if #header < 4 or header:byte(1) ~= {MAGIC} then return 0 end
local function has(flag) return math.floor(header:byte(3) / flag) % 2 == 1 end
local function read_id()
    local at = {HEADER_BYTES} + header:byte(-2) * 256 + header:byte(-1)
    return redis.call('GETRANGE', KEYS[1], at, at + 15)
end
"""
# A value without a journal entry ID, and a load in progress, may come from the database before the write.
# PEXPIRE comes first, because a script that has started to write is not stopped by a full memory.
_SETTLE_SCRIPT: Final = Script(
    _READ_HEADER_LUA
    + f"""
if has({FLAG_JOURNALED}) then
    local id, index = read_id(), 1
    if id == ARGV[1] then
        if not has({FLAG_UNWRITTEN}) then return 1 end
        local fresh_until = 0
        for at = 5, 12 do fresh_until = fresh_until * 256 + header:byte(at) end
        redis.call('PEXPIRE', KEYS[1], string.format('%.0f', fresh_until - ARGV[2]))
        if redis.call('EXISTS', KEYS[1]) == 1 then
            redis.call('SETRANGE', KEYS[1], 2, string.char(header:byte(3) - {FLAG_UNWRITTEN}))
        end
        return 1
    end
    while id:byte(index) == ARGV[1]:byte(index) do index = index + 1 end
    if (id:byte(index) or 0) > ARGV[1]:byte(index) then return 1 end
end
redis.call('UNLINK', KEYS[1])
return 0
""",
    repeatable=True,
)
_RENEW_SCRIPT: Final = Script(
    _READ_HEADER_LUA + f"if has({FLAG_UNWRITTEN}) then redis.call('PEXPIRE', KEYS[1], ARGV[1], 'GT') end",
    repeatable=True,
)
_WITHDRAW_SCRIPT: Final = Script(
    _READ_HEADER_LUA
    + f"if has({FLAG_UNWRITTEN}) and read_id() == ARGV[1] then redis.call('UNLINK', KEYS[1]) end",
    repeatable=True,
)


def settle(written: Mapping[str, EntryId]) -> Steps[set[str]]:
    """Settle the cached values of changes that have reached the database.

    Args:
        written: The ID of the written change, by full cache key.

    Returns:
        The keys that held neither the value of their change nor a later value.
    """
    now_ms = clock.unix_ms()
    replies = yield from _send_all(
        [_SETTLE_SCRIPT.request([key], struct.pack(">QQ", *id), now_ms) for key, id in written.items()]
    )
    return {key for key, is_cached in zip(written, replies, strict=True) if not is_cached}


def renew_leases(keys: Iterable[str]) -> Steps[None]:
    """Renew the leases of the unwritten values under these full cache keys."""
    yield from _send_all([_RENEW_SCRIPT.request([key], LEASE_MS) for key in keys])


def withdraw(key: str, entry_id: EntryId) -> Steps[None]:
    """Delete the value of a change, unless that value has been settled or replaced."""
    yield from _WITHDRAW_SCRIPT.call([key], struct.pack(">QQ", *entry_id))


def _send_all(requests: Sequence[Request[Any]]) -> Steps[list[Any]]:
    replies: list[Any] = (yield SendAll(requests, any_order=True)) if requests else []
    for reply in replies:
        if isinstance(reply, Exception):
            raise reply
    return replies
