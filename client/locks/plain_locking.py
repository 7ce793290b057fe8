"""The state and requests of the redis-py-compatible lock. Mutual exclusion also holds between programs that
use redis-py and programs that use this library.
"""

from __future__ import annotations

import threading
from types import SimpleNamespace
from typing import Any, Final, Literal, Protocol

from pycluster.client.commands.scripts import script_request
from pycluster.client.errors import LockError, LockLostError
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.routing.circuit_breaker import RetryBudget

TOKEN_PREFIX: Final = b"pyc-lock".hex()
"""Marks a token, so that a pycluster node does not evict the lock
(``node/engine/src/evict/coordination.rs``). The token keeps redis-py's format of 32 hex digits.
"""

# Unlike SET NX, this is safe to retry: if the lock holds the caller's token, the earlier attempt succeeded.
_ACQUIRE_SCRIPT: Final = """
local holder = redis.call('GET', KEYS[1])
if holder then return holder == ARGV[1] and 1 or 0 end
if ARGV[2] == '0' then redis.call('SET', KEYS[1], ARGV[1])
else redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2]) end
return 1
"""
_EXTEND_SCRIPT: Final = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
local left = redis.call('PTTL', KEYS[1])
if left < 0 then return 0 end
local ttl = tonumber(ARGV[2])
if ARGV[3] == '0' then ttl = ttl + left end
if ttl > 0 then redis.call('PEXPIRE', KEYS[1], ttl) end
return 1
"""
_RELEASE_SCRIPT: Final = """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])
"""


class RequestRunner(Protocol):
    """The part of a client that a lock uses."""

    def run(self, operation: Request[Any], hurry: RetryBudget | None = None) -> Any:
        """Execute a request and return its reply or an awaitable."""


class PlainLocking:
    """The logic shared by the blocking and async locks.

    Args:
        cluster: The client that sends the commands.
        name: The lock's key.
        timeout: The lock's TTL in seconds, or None for no expiry.
        sleep: Seconds between attempts to acquire the lock.
        blocking: Whether to wait for the lock.
        blocking_timeout: The maximum wait in seconds, or None to wait indefinitely.
        thread_local: If True, only the thread that acquired the lock can release it.
        raise_on_release_error: Whether leaving a ``with`` block raises if the lock was lost.
    """

    _cleanup_budget: RetryBudget | None = None
    """Limits the release after a cancellation or a failed acquisition."""

    def __init__(
        self,
        cluster: RequestRunner,
        name: str,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        thread_local: bool = True,
        raise_on_release_error: bool = True,
    ) -> None:
        self._client = cluster
        self.name, self.timeout, self.sleep = name, timeout, sleep
        self.blocking, self.blocking_timeout = blocking, blocking_timeout
        self.raise_on_release_error = raise_on_release_error
        self.local: Any = threading.local() if thread_local else SimpleNamespace()

    @property
    def _token(self) -> bytes | None:
        return getattr(self.local, "token", None)

    def _acquire_request(self, token: bytes) -> Request[Any]:
        ttl_ms = (round(self.timeout * 1_000) or 1) if self.timeout else 0  # 0 means no expiry
        request = script_request(_ACQUIRE_SCRIPT, [self.name], [token, ttl_ms])
        request.access = Access.IDEMPOTENT
        return request

    def _release_request(self, token: bytes) -> Request[Any]:
        return script_request(_RELEASE_SCRIPT, [self.name], [token])

    def _extend_request(self, by_s: float | None, replace: bool) -> Request[Any]:
        token = self._require_token("extended")
        if self.timeout is None:
            raise LockError(self.name, "cannot be extended because it has no timeout")
        by_ms = round(1_000 * (self.timeout if by_s is None else by_s))
        return script_request(_EXTEND_SCRIPT, [self.name], [token, by_ms, int(replace)])

    def _holder_request(self) -> Request[Any]:
        # Not a READ, which a stale replica could serve.
        return Request(("GET", self.name), self.name, Access.IDEMPOTENT, binary=True)

    def _require_token(self, action: str) -> bytes:
        if self._token is None:
            raise LockError(self.name, f"is not held by this caller and cannot be {action}")
        return self._token

    def _check_was_held(self, was_held: int) -> Literal[True]:
        if not was_held:
            raise LockLostError(
                self.name, "is no longer held: it expired, and another caller may have acquired it"
            )
        return True
