"""The fast path of ``clear``: a script that scans one page of keys, and deletes them on their node.

The script's cursors are those of CLUSTERSCAN, which any node can continue after a failover or a migration.
"""

import logging
from collections.abc import Iterable
from typing import Any, Final

from pycluster.client.errors import ClusterError
from pycluster.client.locks.plain_locking import MARKER_SUFFIX
from pycluster.client.patterns.django.deletion import KeyDeletion
from pycluster.client.patterns.django.near_registry import drop_all_copies
from pycluster.client.patterns.django.plain_values import PlainValues
from pycluster.client.patterns.steps.keys import key_text
from pycluster.client.patterns.steps.scripts import AWAIT_DELETION_LUA, is_refused
from pycluster.client.patterns.steps.steps import SendAll, Steps
from pycluster.client.patterns.values.envelope import FLAG_MULTIPART, FOREVER_MS, HEADER_BYTES, MAGIC
from pycluster.client.protocol.command_table import WRITE
from pycluster.client.protocol.request import Request
from pycluster.client.routing.outages import assess_failure
from pycluster.client.slots import SLOT_COUNT, hash_tag_for_slot, key_slot

log = logging.getLogger(__name__)

PAGE_KEYS: Final = 500
"""The number of keys that one call scans. Of a longer page, the script examines at most twice as many."""
VALUE_BYTES_MAX: Final = 64 * 1_024
"""A script cannot wait for a snapshot or a migration to copy a larger value, so it would block its node."""
_START_BYTES: Final = 1_024
_FOREVER: Final = "".join(f"\\{byte}" for byte in FOREVER_MS.to_bytes(8))

_SCRIPT: Final = f"""
local call, version_at = redis.call, #ARGV[3] + 1

local function is_value(key)
  if not key:find('^%-?%d+:', version_at) then return false end
  local start = call('GETRANGE', key, '0', '{_START_BYTES - 1}')
  if #start == {_START_BYTES} and call('STRLEN', key) > {VALUE_BYTES_MAX} then return false end
  local magic, _, flags = start:byte(1, 3)
  if magic == {MAGIC} and #start >= {HEADER_BYTES} then
    if flags % {2 * FLAG_MULTIPART} >= {FLAG_MULTIPART} then return false end
    if start:sub(5, 12) == '{_FOREVER}' then return true end
  elseif #start > 15 or not start:find('^%-?%d+$') then
    return false
  end
  -- The string may be the custom token of a lock.
  local marker = '{{' .. key .. '}}{MARKER_SUFFIX.decode()}'
  return not key:find('[{{}}]') and redis.acl_check_cmd('EXISTS', marker) and call('EXISTS', marker) == 0
end

local function clear_page()
  local page = call('CLUSTERSCAN', ARGV[1], 'MATCH', ARGV[2], 'COUNT', '{PAGE_KEYS}', 'TYPE', 'string')
  local result = {{page[1]}}
  for index, key in ipairs(page[2]) do
    if index <= {2 * PAGE_KEYS} and is_value(key) then call('UNLINK', key) else result[#result + 1] = key end
  end
  return result
end

{AWAIT_DELETION_LUA}
local is_done, result = pcall(clear_page)
return is_done and result or tostring(type(result) == 'table' and result.err or result)
"""
"""Takes a cursor, a glob pattern and the text before a key's version. Returns the next cursor and the keys
that it has left, or else the text of an error.

It deletes only the keys that :class:`KeyDeletion` would certainly delete, and that class decides on the rest.
"""
_REFUSALS: Final = (b"ACL failure", b"Unknown command")


def clear_by_script(
    deletion: KeyDeletion, values: PlainValues, prefix: str, first_slots: Iterable[int]
) -> Steps[bool]:
    """Clear a cache with the default key function, and return True. After False, the caller must scan.

    Args:
        deletion: Receives the keys on which the script cannot decide.
        values: Records whether the servers refuse the script.
        prefix: The text before the version in each key.
        first_slots: The slots at which concurrent scans start. They need not match the current shards.

    Raises:
        ClusterError: A shard is unavailable.
    """
    starts = sorted({0, *first_slots})
    cursors = {
        end: b"0-{%d}-0" % hash_tag_for_slot(start)
        for start, end in zip(starts, [*starts[1:], SLOT_COUNT], strict=True)
    }
    try:
        while cursors:
            replies = yield SendAll([_page_request(one, deletion.glob, prefix) for one in cursors.values()])
            if failures := [reply for reply in replies if type(reply) is not list]:
                _handle_failures(failures, values)
                return False
            for end, (cursor, *keys) in zip(list(cursors), replies, strict=True):
                cursors[end] = cursor
                if cursor == b"0" or key_slot(cursor) >= end:
                    del cursors[end]
                for key in keys:
                    if deletion.add(key_text(key)):
                        yield from deletion.delete_batch()
    finally:
        drop_all_copies()
    yield from deletion.delete_batch()
    return True


def _page_request(cursor: bytes, glob: str, prefix: str) -> Request[Any]:
    # The key has the cursor's slot, so that nodes redirect the script, and a form that the user's ACL allows.
    tag = cursor.split(b"-")[1].decode()
    key = tag + prefix if "{" in prefix else prefix + tag
    # Sending the source costs less than preparing several requests for a NOSCRIPT reply.
    return Request(("EVAL", _SCRIPT, 1, key, cursor, glob, prefix), key, WRITE, None, True)


def _handle_failures(failures: list[ClusterError | bytes], values: PlainValues) -> None:
    """Raise an outage, for which a scan would wait a second time, and remember a refusal."""
    for failure in failures:
        log.debug("clear() continues without its script: %s", failure)
        if isinstance(failure, bytes):
            if any(text in failure for text in _REFUSALS):
                values.may_clear_by_script = False
        elif is_refused(failure) or is_refused(failure.__cause__):  # the cause is the reply to a retry
            values.may_clear_by_script = False
        elif assess_failure(failure).opens_breaker:
            raise failure
