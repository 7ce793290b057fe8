"""Cached values whose change is still in the write-behind journal.

Without such a value, readers would load the old value from the database. It therefore carries a flag, which
protects it from eviction on a pycluster node (``node/engine/src/evict/coordination.rs``). Once the change is
written, the value is *settled*: it loses the flag, and any older value under its key is deleted.
"""

from __future__ import annotations

import struct
from collections.abc import Mapping
from typing import Final, TypeAlias

from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import SendAll, Steps
from pycluster.client.patterns.values.envelope import FLAG_JOURNALED, FLAG_UNWRITTEN, HEADER_BYTES, MAGIC

EntryId: TypeAlias = tuple[int, int]
"""A change's ID in the journal, which is its stream entry ID. IDs increase over time."""

# A value without a journal entry ID, and a load in progress, may come from the database before the write.
# PEXPIRE changes nothing, but a script that has started to write is not stopped by a full memory.
_SETTLE_SCRIPT: Final = Script(
    f"""
if redis.call('TYPE', KEYS[1]).ok ~= 'string' then return 0 end
local header = redis.call('GETRANGE', KEYS[1], 0, {HEADER_BYTES - 1})
if #header < 4 or header:byte(1) ~= {MAGIC} then return 0 end
local function has(flag) return math.floor(header:byte(3) / flag) % 2 == 1 end
if has({FLAG_JOURNALED}) then
    local at = {HEADER_BYTES} + header:byte(-2) * 256 + header:byte(-1)
    local id, index = redis.call('GETRANGE', KEYS[1], at, at + 15), 1
    if id == ARGV[1] then
        local ttl = redis.call('PTTL', KEYS[1])
        if has({FLAG_UNWRITTEN}) and ttl ~= 0 then
            if ttl > 0 then redis.call('PEXPIRE', KEYS[1], ttl) end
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


def settle(written: Mapping[str, EntryId]) -> Steps[dict[str, EntryId]]:
    """Settle the cached values of changes that have reached the database.

    Args:
        written: The ID of the written change, by full cache key.

    Returns:
        The changes for which the cache held neither their value nor a later value.
    """
    if not written:
        return {}
    requests = [_SETTLE_SCRIPT.request([key], struct.pack(">QQ", *id)) for key, id in written.items()]
    replies = yield SendAll(requests, any_order=True)
    for reply in replies:
        if isinstance(reply, Exception):
            raise reply
    return {key: id for (key, id), is_cached in zip(written.items(), replies, strict=True) if not is_cached}
