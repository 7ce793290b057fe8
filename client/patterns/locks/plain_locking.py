"""The steps of the redis-py-compatible lock. Mutual exclusion also holds between programs that use redis-py
and programs that use this library.
"""

from __future__ import annotations

import logging
import threading
from types import SimpleNamespace
from typing import Any, Final, Literal, Self

from pycluster.client.errors import ClusterError, maybe_executed
from pycluster.client.patterns.errors import LockError, LockLostError, LockTimeoutError
from pycluster.client.patterns.steps.scripts import Script
from pycluster.client.patterns.steps.steps import Send, Sleep, Steps, read_request
from pycluster.client.protocol.resp import Argument, encode
from pycluster.runtime import clock

log = logging.getLogger(__name__)

# Unlike SET NX, this is safe to retry: if the lock holds the caller's token, the earlier attempt succeeded.
_ACQUIRE_SCRIPT: Final = Script(
    """
local holder = redis.call('GET', KEYS[1])
if holder then return holder == ARGV[1] and 1 or 0 end
if ARGV[2] == '0' then redis.call('SET', KEYS[1], ARGV[1])
else redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2]) end
return 1
""",
    repeatable=True,
)
_EXTEND_SCRIPT: Final = Script(
    """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
local left = redis.call('PTTL', KEYS[1])
if left < 0 then return 0 end
local ttl = tonumber(ARGV[2])
if ARGV[3] == '0' then ttl = ttl + left end
if ttl > 0 then redis.call('PEXPIRE', KEYS[1], ttl) end
return 1
"""
)
_RELEASE_SCRIPT: Final = Script(
    """
if redis.call('GET', KEYS[1]) ~= ARGV[1] then return 0 end
return redis.call('DEL', KEYS[1])
"""
)


class PlainLocking:
    """The logic shared by the blocking and async locks.

    Args:
        name: The lock's key.
        timeout: The lock's TTL in seconds, or None for no expiry.
        sleep: Seconds between attempts to acquire the lock.
        blocking: Whether to wait for the lock.
        blocking_timeout: The maximum wait in seconds, or None to wait indefinitely.
        thread_local: If True, only the thread that acquired the lock can release it.
        raise_on_release_error: Whether leaving a ``with`` block raises if the lock was lost.
    """

    def __init__(
        self,
        name: str,
        timeout: float | None,
        sleep: float,
        blocking: bool,
        blocking_timeout: float | None,
        thread_local: bool,
        raise_on_release_error: bool,
    ) -> None:
        self.name, self.timeout, self.sleep = name, timeout, sleep
        self.blocking, self.blocking_timeout = blocking, blocking_timeout
        self.raise_on_release_error = raise_on_release_error
        self.local: Any = threading.local() if thread_local else SimpleNamespace()

    @property
    def _token(self) -> bytes | None:
        return getattr(self.local, "token", None)

    def _acquire_steps(
        self,
        sleep: float | None,
        blocking: bool | None,
        blocking_timeout: float | None,
        token: Argument | None,
    ) -> Steps[bool]:
        """Acquire the lock. Return False if another caller holds it."""
        own_token = encode(clock.new_token() if token is None else token)
        sleep_ms = round(1_000 * (self.sleep if sleep is None else sleep))
        wait_s = self.blocking_timeout if blocking_timeout is None else blocking_timeout
        end_ms = None if wait_s is None else clock.monotonic_ms() + round(wait_s * 1_000)
        while not (yield from self._try_acquire(own_token)):
            if not (self.blocking if blocking is None else blocking):
                return False
            if end_ms is not None and clock.monotonic_ms() + sleep_ms > end_ms:
                return False
            yield Sleep(sleep_ms)
        self.local.token = own_token
        return True

    def _try_acquire(self, token: bytes) -> Steps[bool]:
        try:
            return bool(
                (yield from _ACQUIRE_SCRIPT.call([self.name], token, round((self.timeout or 0) * 1_000)))
            )
        except GeneratorExit:
            raise
        except BaseException as error:
            if not maybe_executed(error):
                raise
            try:  # the script may have acquired the lock anyway
                yield from _RELEASE_SCRIPT.call([self.name], token, cleanup=True)
            except ClusterError as exc:
                log.warning(
                    "lock %r may have been acquired and stays locked until it expires: %s", self.name, exc
                )
            raise

    def _release_steps(self) -> Steps[None]:
        token = self._require_token("released")
        was_held = yield from _RELEASE_SCRIPT.call([self.name], token, cleanup=True)
        if self._token == token:  # if another thread has since acquired the lock, keep that thread's token
            self.local.token = None
        if not was_held:
            raise LockLostError(
                self.name, "is no longer held: it expired, and another caller may have acquired it"
            )

    def _extend_steps(self, by_s: float | None, replace: bool) -> Steps[Literal[True]]:
        token = self._require_token("extended")
        if self.timeout is None:
            raise LockError(self.name, "cannot be extended because it has no timeout")
        by_ms = round(1_000 * (self.timeout if by_s is None else by_s))
        if not (yield from _EXTEND_SCRIPT.call([self.name], token, by_ms, int(replace))):
            raise LockLostError(
                self.name, "is no longer held: it expired, and another caller may have acquired it"
            )
        return True

    def _require_token(self, action: str) -> bytes:
        if self._token is None:
            raise LockError(self.name, f"is not held by this caller and cannot be {action}")
        return self._token

    def _read_holder_token(self) -> Steps[bytes | None]:
        holder: bytes | None = yield Send(read_request("GET", self.name))
        return holder

    def _check_acquired(self, acquired: bool) -> Self:
        if not acquired:
            raise LockTimeoutError(self.name, "is still held by another caller")
        return self

    def _handle_release_error(self, lost: LockError, failed: bool) -> None:
        """Raise or log a release error when a block exits. If the block itself raised, the release error is
        only logged.
        """
        if self.raise_on_release_error and not failed:
            raise lost
        log.warning("%s", lost)
