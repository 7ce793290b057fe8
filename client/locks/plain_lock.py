# Generated from async_plain_lock.py by scripts/generate blocking. Do not edit.
"""The lock returned by ``cluster.lock("name", timeout=10)``. It interoperates with redis-py's locks.

For automatic renewal and fencing tokens, use :class:`~pycluster.client.patterns.locks.lock.Lock`.
"""

import logging
import time
from collections.abc import Callable
from typing import Any, Literal, Self

from pycluster.client.errors import (
    ClusterError,
    LockError,
    LockTimeoutError,
    LockUnavailableError,
    maybe_executed,
)
from pycluster.client.forks import fork_generation
from pycluster.client.key_names import describe_key
from pycluster.client.locks.durability import is_pending, poll_pauses_ms, poll_request
from pycluster.client.locks.plain_locking import TOKEN_PREFIX, PlainLocking
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument, encode
from pycluster.client.routing.circuit_breaker import RetryBudget
from pycluster.runtime import clock

log = logging.getLogger(__name__)


class PlainLock(PlainLocking):
    """A mutual exclusion lock that is held until it is released or its ``timeout`` expires."""

    def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: Argument | None = None,
    ) -> bool:
        """Acquire the lock. Return False if another caller holds it. Arguments override the lock's
        defaults.

        Raises:
            LockError: ``token`` is set, and the lock cannot be protected from eviction.
            LockUnavailableError: The wait ended while the lock's shard granted no lock.
        """
        own_token = encode(TOKEN_PREFIX + clock.new_token() if token is None else token)
        sleep_ms = round(1_000 * (self.sleep if sleep is None else sleep))
        wait_s = self.blocking_timeout if blocking_timeout is None else blocking_timeout
        end_ms = None if wait_s is None else clock.monotonic_ms() + round(wait_s * 1_000)
        while (outcome := self._try_acquire(own_token)) <= 0:
            is_late = end_ms is not None and clock.monotonic_ms() + sleep_ms > end_ms
            if is_late or not (self.blocking if blocking is None else blocking):
                if outcome < 0:
                    raise LockUnavailableError(self.name, -outcome)
                return False
            time.sleep(sleep_ms / 1_000)
        self.local.token, self.local.generation = own_token, fork_generation()
        return True

    def release(self) -> None:
        """Release the lock. Raises LockLostError if it was lost, or LockError if it was never acquired."""
        self._release(None)

    def _release(self, budget: RetryBudget | None) -> None:
        token = self._require_token("released")
        was_held = self._send_release(token, budget)
        if self._token == token:  # if another caller has since acquired the lock, keep that caller's token
            self.local.token = None
        self._check_was_held(was_held)

    def extend(self, additional_time: float, replace_ttl: bool = False) -> Literal[True]:
        """Add ``additional_time`` seconds to the TTL, or replace the TTL if ``replace_ttl`` is set.

        Raises the same errors as :meth:`release`.
        """
        token = self._require_token("extended")
        return self._check_was_held(self._grant(self._extend_request, token, additional_time, replace_ttl))

    def reacquire(self) -> Literal[True]:
        """Reset the lock's TTL to its full ``timeout``. Raises the same errors as :meth:`release`."""
        token = self._require_token("extended")
        return self._check_was_held(self._grant(self._extend_request, token, None, True))

    def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return self._client.run(self._holder_request()) is not None

    def owned(self) -> bool:
        """Return whether this object holds the lock."""
        return self._token is not None and self._client.run(self._holder_request()) == self._token

    def __enter__(self) -> Self:
        if not self.acquire():
            raise LockTimeoutError(self.name, "is still held by another caller")
        return self

    def __exit__(self, *exc_info: object) -> None:
        if self._is_inherited():
            return
        try:
            if self._cleanup_budget is None or exc_info[1] is None or isinstance(exc_info[1], Exception):
                self.release()
            else:
                self._release(self._cleanup_budget)
        except LockError as exc:
            # An exception from the block takes precedence.
            if self.raise_on_release_error and exc_info[0] is None:
                raise
            log.warning("%s", exc)

    def _try_acquire(self, token: bytes) -> int:
        """Return 1 if the lock is acquired, 0 if it is held, or else the negated delay in milliseconds."""
        try:
            reply = self._grant(self._acquire_request, token)
        except GeneratorExit:
            raise
        except BaseException as error:
            if not maybe_executed(error):
                raise
            try:  # the script may have acquired the lock anyway
                self._send_release(token, self._cleanup_budget)
            except ClusterError as exc:
                log.warning(
                    "lock %s may have been acquired and stays locked until it expires: %s",
                    describe_key(self.name),
                    exc,
                )
            raise
        return self._check_protected(reply)

    def _grant(self, build: Callable[..., Request[Any]], token: bytes, *args: Any) -> Any:
        """Run ``build(token, *args)``. Wait until a long lock is durable, and repeat a lost request."""
        pauses_ms = None
        while is_pending(reply := self._client.run(build(token, *args))):
            pauses_ms = pauses_ms or poll_pauses_ms(self.name, self._client.options.timeout_ms)
            state: Any = b""
            while isinstance(state, bytes):
                state = self._client.run(poll_request(self.name, token, reply[1], state))
                if state == 1:
                    return reply[2]
                time.sleep(next(pauses_ms) / 1_000)
        return reply

    def _send_release(self, token: bytes, budget: RetryBudget | None) -> Any:
        return self._client.run(self._release_request(token), budget)
