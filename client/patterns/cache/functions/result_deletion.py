"""Implements a cached function's ``clear``, which deletes its results and its load locks.

Only a loader stores a load duration in a value's header, so that values from ``set`` and from the write
patterns can remain.
"""

import itertools
from typing import Final

from pycluster.client.errors import UsageError, WrongTypeError, raise_first_error
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.cache.keys.key_patterns import KeyPattern
from pycluster.client.patterns.errors import PatternError
from pycluster.client.patterns.steps.confirmation import confirm_deletions
from pycluster.client.patterns.steps.scan_deletion import ScanDeletion, escape_glob
from pycluster.client.patterns.steps.scripts import AWAIT_DELETION_LUA, Script, is_refused
from pycluster.client.patterns.steps.steps import SendAll, Steps, read_request
from pycluster.client.patterns.values.compare_and_set import CompareAndSet, Swap
from pycluster.client.patterns.values.envelope import (
    FLAG_JOURNALED,
    FLAG_UNWRITTEN,
    HEADER_BYTES,
    MAGIC,
    LoadLock,
    parse_if_value,
    replace_id,
)
from pycluster.runtime import clock

SWAP_BATCH_SIZE: Final = 50
"""The number of values that are in memory at once if the user may not run scripts."""
ATTEMPTS_MAX: Final = 8
_LOCK_START: Final = LoadLock(b"").raw
_LOAD_DURATION: Final = slice(12, 16)

# A refresh gives a value the ID (0, N). Changing N keeps the value, but the refresh is not stored.
_DELETE_SCRIPT: Final = Script(
    f"""
{AWAIT_DELETION_LUA}
local start = redis.pcall('GETRANGE', KEYS[1], 0, {HEADER_BYTES - 1})
if #start < {HEADER_BYTES} or start:byte(1) ~= {MAGIC} then return 0 end
local function has(flag) return start:byte(3) % (2 * flag) >= flag end
if has({FLAG_UNWRITTEN}) then return 0 end
local is_lock = start:sub(3, 4) == '\\0l'
if is_lock or start:sub({_LOAD_DURATION.start + 1}, {_LOAD_DURATION.stop}) ~= string.rep('\\0', 4) then
    redis.call('UNLINK', KEYS[1])
    return is_lock and 0 or 1
end
local at = {HEADER_BYTES} + start:byte(-2) * 256 + start:byte(-1)
local id = has({FLAG_JOURNALED}) and redis.call('GETRANGE', KEYS[1], at, at + 15)
if id and id:sub(1, 8) == string.rep('\\0', 8) then
    redis.call('SETRANGE', KEYS[1], at + 15, string.char((id:byte(16) + 1) % 256))
end
return 0
""",
    repeatable=True,
)


class ResultDeletion(ScanDeletion):
    """Deletes the values that loaders have stored, or are loading, under the keys of one function.

    Args:
        pattern: The pattern of the function's key template, or None if it has default keys.
        fixed_prefix: The text with which its keys start, after ``before``.
        before: The text that the cache puts before each key.
        after: The text that the cache puts after each key.

    Raises:
        UsageError: ``fixed_prefix`` is empty.
    """

    def __init__(self, pattern: KeyPattern | None, fixed_prefix: str, before: str, after: str) -> None:
        if not fixed_prefix:
            raise UsageError(
                "clear() cannot find the function's results, because its key template has no fixed prefix; "
                "start the key with text that is unique to the function"
            )
        super().__init__(escape_glob(before + fixed_prefix) + "*", "string")
        self._key_pattern, self._before, self._after = pattern, before, after

    def _is_candidate(self, key: str) -> bool:
        own = key.removeprefix(self._before).removesuffix(self._after)
        return key.endswith(self._after) and (self._key_pattern is None or self._key_pattern.covers(own))

    def _delete(self, keys: list[str]) -> Steps[int]:
        replies = yield SendAll([_DELETE_SCRIPT.request([key]).replace(use_token=None) for key in keys])
        if any(map(is_refused, replies)):
            deleted = yield from _delete_without_script(keys)
            yield from confirm_deletions(keys)
            return deleted
        return sum(raise_first_error(replies))


def _delete_without_script(keys: list[str]) -> Steps[int]:
    """Do the script's work by compare-and-set, and examine a key again if it has changed meanwhile."""
    cas, deleted = CompareAndSet(), 0
    starts = yield from _read_strings("GETRANGE", keys, 0, HEADER_BYTES - 1)
    keys = [key for key, start in zip(keys, starts, strict=True) if _may_need_change(start)]
    for pending in map(list, itertools.batched(keys, SWAP_BATCH_SIZE, strict=False)):
        for _ in range(ATTEMPTS_MAX):
            values = yield from _read_strings("GET", pending)
            swaps = [swap for swap in map(_swap_for, pending, values, strict=True) if swap is not None]
            outcomes = list(zip(swaps, (yield from cas.swap_many(swaps)), strict=True))
            deleted += sum(is_done and _deletes_result(swap) for swap, is_done in outcomes)
            if not (pending := [swap.key for swap, is_done in outcomes if not is_done]):
                break
        else:
            raise PatternError(
                f"clear() could not delete {describe_key(pending[0])}, because it keeps changing; "
                "call clear() again, or allow the user to run scripts"
            )
    return deleted


def _read_strings(command: str, keys: list[str], *args: int) -> Steps[list[bytes]]:
    replies = yield SendAll([read_request(command, key, *args) for key in keys])
    strings = [b"" if one is None or isinstance(one, WrongTypeError) else one for one in replies]
    return list(raise_first_error(strings))


def _may_need_change(start: bytes) -> bool:
    if len(start) < HEADER_BYTES or start[0] != MAGIC or start[2] & FLAG_UNWRITTEN:
        return False
    return _is_from_loader(start) or bool(start[2] & FLAG_JOURNALED)


def _is_from_loader(start: bytes) -> bool:
    return start.startswith(_LOCK_START) or any(start[_LOAD_DURATION])


def _swap_for(key: str, raw: bytes) -> Swap | None:
    if not _may_need_change(raw):
        return None
    if _is_from_loader(raw):
        return Swap(key, raw)
    if (entry := parse_if_value(raw)) is None or not entry.has_unique_id:
        return None
    return Swap(key, raw, replace_id(entry, (0, int(clock.new_token(), 16))), None)


def _deletes_result(swap: Swap) -> bool:
    return swap.value is None and not (swap.expected or b"").startswith(_LOCK_START)
