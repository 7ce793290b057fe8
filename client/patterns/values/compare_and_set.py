"""Compare-and-set: atomically replaces or deletes a key only if it has the expected value.

Valkey and pycluster support this natively (SET with IFEQ, and DELIFEQ). Older servers use a Lua script.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import attrs

from pycluster.client.errors import ResponseError
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import SendAll, Steps, write_request
from pycluster.client.patterns.values.envelope import is_multipart
from pycluster.client.patterns.values.parts import free_parts
from pycluster.client.protocol.request import Request

_COMPARE_AND_SET_SCRIPT = Script(
    """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return false end
return redis.call('SET', KEYS[1], unpack(ARGV, 2))
"""
)
_COMPARE_AND_DELETE_SCRIPT = Script(
    """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])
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

    def replace(self, key: str, expected: bytes, value: bytes, ttl_ms: int | None) -> Steps[bool]:
        """Set ``key`` if its value is ``expected``, and return whether it was set.

        If ``ttl_ms`` is None, the key keeps its expiry.
        """
        (reply, *_) = yield from self.replace_with_extra_requests(key, expected, value, ttl_ms, ())
        return bool(reply)

    def replace_with_extra_requests(
        self,
        key: str,
        expected: bytes,
        value: bytes,
        ttl_ms: int | None,
        extra_requests: Sequence[Request[Any]],
    ) -> Steps[list[Any]]:
        """Like :meth:`replace`, but also pipeline the commands in ``extra_requests`` and return all replies.

        Commands for the same slot run after the replacement.
        """
        return self._execute(Swap(key, expected, value, ttl_ms), extra_requests)

    def swap_many(self, swaps: Sequence[Swap], *, cleanup: bool = False) -> Steps[list[bool]]:
        """Apply several swaps in one batch, and return whether each succeeded."""
        if not swaps:
            return []
        replies: list[Any] = yield SendAll([self._swap_request(swap) for swap in swaps], cleanup)
        if self._has_commands and any(map(_is_unsupported, replies)):
            self._has_commands = False
            replies = yield SendAll([self._swap_request(swap) for swap in swaps], cleanup)
        for swap, reply in zip(swaps, replies, strict=True):
            yield from _finish(swap, reply)
        return [bool(reply) for reply in replies]

    def _swap_request(self, swap: Swap) -> Request[Any]:
        expiry = ("KEEPTTL",) if swap.ttl_ms is None else ("PX", swap.ttl_ms)
        if swap.value is None:
            assert swap.expected is not None
            if self._has_commands:
                return write_request("DELIFEQ", swap.key, swap.expected)
            return _COMPARE_AND_DELETE_SCRIPT.request([swap.key], swap.expected)
        if swap.expected is None:
            return write_request("SET", swap.key, swap.value, "NX", *expiry, repeatable=True)
        if self._has_commands:
            return write_request("SET", swap.key, swap.value, "IFEQ", swap.expected, *expiry)
        return _COMPARE_AND_SET_SCRIPT.request([swap.key], swap.expected, swap.value, *expiry)

    def delete_with_extra_requests(
        self, key: str, expected: bytes, extra_requests: Sequence[Request[Any]]
    ) -> Steps[list[Any]]:
        """Delete ``key`` if its value is ``expected``, and pipeline ``extra_requests``. Runs even after a
        cancellation.
        """
        return self._execute(Swap(key, expected), extra_requests, cleanup=True)

    def _execute(
        self, swap: Swap, extra_requests: Sequence[Request[Any]], *, cleanup: bool = False
    ) -> Steps[list[Any]]:
        is_native = self._has_commands
        replies: list[Any] = yield SendAll([self._swap_request(swap), *extra_requests], cleanup)
        if is_native and _is_unsupported(replies[0]):
            self._has_commands = False
            replies = yield SendAll([self._swap_request(swap), *extra_requests], cleanup)
        yield from _finish(swap, replies[0])
        return replies


def _finish(swap: Swap, reply: Any) -> Steps[None]:
    """Raise an error reply, or free the parts of the value that ``swap`` has removed."""
    if isinstance(reply, Exception):
        raise reply
    if reply and is_multipart(swap.expected or b"") and not is_multipart(swap.value or b""):
        yield from free_parts([swap.key], [swap.expected])


def _is_unsupported(reply: Any) -> bool:
    """Return whether the reply is an error for an unsupported command or option."""
    if not isinstance(reply, ResponseError):
        return False
    message = reply.message.lower()
    return "syntax error" in message or "unknown command" in message
