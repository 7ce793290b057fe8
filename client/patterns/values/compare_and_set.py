"""Compare-and-set: atomically replaces or deletes a key only if it has the expected value.

Valkey and pycluster support this natively (SET with IFEQ, and DELIFEQ). Older servers use a Lua script.
So do large values, because the script needs neither the old value nor an unchanged body to be uploaded.
"""

import hashlib
from collections.abc import Sequence
from typing import Any, Final

import attrs

from pycluster.client.errors import ResponseError, raise_first_error
from pycluster.client.patterns.steps.scripts import Script, is_refused
from pycluster.client.patterns.steps.steps import SendAll, Steps, write_request
from pycluster.client.patterns.values.envelope import is_multipart, parse_if_value
from pycluster.client.patterns.values.parts import free_parts
from pycluster.client.protocol.request import Request

UPLOAD_BYTES_MAX: Final = 64 * 1_024
"""A longer expected value is compared by its digest."""

# ARGV[1] is the digest of the expected bytes up to the index ARGV[2]. The new value is ARGV[3], followed by
# the last ARGV[4] bytes of the old value. The options of SET follow.
_SWAP_SCRIPT: Final = Script(
    """
if redis.sha1hex(redis.call('GETRANGE', KEYS[1], 0, ARGV[2])) ~= ARGV[1] then return false end
if not ARGV[3] then return redis.call('DEL', KEYS[1]) end
local kept = ARGV[4] == '0' and '' or redis.call('GETRANGE', KEYS[1], '-' .. ARGV[4], -1)
return redis.call('SET', KEYS[1], ARGV[3] .. kept, unpack(ARGV, 5))
"""
)


@attrs.frozen
class Swap:
    """One compare-and-set operation.

    Attributes:
        key: The key.
        expected: The expected value, or None if the key must not exist.
        value: The new value, or None to delete the key.
        ttl_ms: The new TTL, or None to keep the current TTL.
    """

    key: str
    expected: bytes | None
    value: bytes | None = None
    ttl_ms: int | None = 0


@attrs.define
class CompareAndSet:
    """Compare-and-set using native commands or scripts, depending on what the servers support. Shared by all
    callers of those servers.
    """

    _has_commands: bool = attrs.field(default=True, init=False)
    _has_scripts: bool = attrs.field(default=True, init=False)

    def replace(self, key: str, expected: bytes, value: bytes, ttl_ms: int | None) -> Steps[bool]:
        """Set ``key`` if its value is ``expected``, and return whether it was set.

        If ``ttl_ms`` is None, the key keeps its expiry.
        """
        (reply,) = yield from self.execute([Swap(key, expected, value, ttl_ms)], ())
        return bool(reply)

    def swap_many(self, swaps: Sequence[Swap], *, cleanup: bool = False) -> Steps[list[bool]]:
        """Apply several swaps in one batch, and return whether each succeeded."""
        replies = (yield from self.execute(swaps, (), cleanup=cleanup)) if swaps else []
        return [bool(reply) for reply in replies]

    def execute(
        self, swaps: Sequence[Swap], extra_requests: Sequence[Request[Any]], *, cleanup: bool = False
    ) -> Steps[list[Any]]:
        """Apply ``swaps``, pipeline ``extra_requests`` after them, and return all replies."""
        scripted = [self._prefers_script(swap) for swap in swaps]
        replies: list[Any] = yield SendAll(
            [*map(_request, swaps, scripted, strict=True), *extra_requests], cleanup
        )
        if refused := [at for at, one in enumerate(scripted) if self._record_refusal(replies[at], one)]:
            retries = [_request(swaps[at], not scripted[at]) for at in refused]
            retried = yield SendAll([*retries, *extra_requests], cleanup)
            for at, reply in zip([*refused, *range(len(swaps), len(replies))], retried, strict=True):
                replies[at] = reply
        for swap, reply in zip(swaps, raise_first_error(replies[: len(swaps)]), strict=True):
            if reply and is_multipart(swap.expected or b"") and not is_multipart(swap.value or b""):
                yield from free_parts([swap.key], [swap.expected])
        return replies

    def _prefers_script(self, swap: Swap) -> bool:
        return not self._has_commands or (self._has_scripts and len(swap.expected or b"") > UPLOAD_BYTES_MAX)

    def _record_refusal(self, reply: Any, is_scripted: bool) -> bool:
        """Return whether a swap must use the other implementation, and prefer that one from now on."""
        if not isinstance(reply, ResponseError):
            return False
        message = reply.message.lower()
        if is_scripted and self._has_commands and (is_refused(reply) or reply.code == "ERR"):
            self._has_scripts = not is_refused(reply)  # a value may also exceed the memory limit of scripts
            return True
        if not is_scripted and ("syntax error" in message or "unknown command" in message):
            self._has_commands = False
            return True
        return False


def _request(swap: Swap, is_scripted: bool) -> Request[Any]:
    key, expected, value = swap.key, swap.expected, swap.value
    expiry = ("KEEPTTL",) if swap.ttl_ms is None else ("PX", swap.ttl_ms)
    if expected is None:
        assert value is not None
        return write_request("SET", key, value, "NX", *expiry, repeatable=True)
    if not is_scripted:
        if value is None:
            return write_request("DELIFEQ", key, expected)
        return write_request("SET", key, value, "IFEQ", expected, *expiry)
    entry = parse_if_value(expected)
    head_bytes = len(expected) if entry is None else entry.body_offset
    # The ID from `with_unique_id` identifies a value, so the server need not hash the body.
    is_unique = entry is not None and entry.has_unique_id
    digest = hashlib.sha1(expected[:head_bytes] if is_unique else expected, usedforsecurity=False).hexdigest()
    condition = digest, head_bytes - 1 if is_unique else -1
    if value is None:
        return _SWAP_SCRIPT.request([key], *condition)
    body = memoryview(expected)[head_bytes:]
    kept = len(body) if value.endswith(body) else 0
    return _SWAP_SCRIPT.request([key], *condition, value[: len(value) - kept], kept, *expiry)
