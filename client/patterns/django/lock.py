"""Locks for the Django cache, compatible with the django-redis lock API."""

from __future__ import annotations

import threading
from typing import Any, Final

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.patterns.errors import LockError, LockLostError, LockTimeoutError
from pycluster.client.patterns.locks.lock import ACQUIRE_TIMEOUT_DEFAULT_S, AsyncLock, Lock
from pycluster.client.patterns.locks.locking import Held
from pycluster.client.patterns.steps.outages import InOutage
from pycluster.runtime import clock

LOCK_TTL_DEFAULT_S: Final = 10.0


def lock_settings(
    timeout: float | None, blocking: bool, blocking_timeout: float | None, outage: InOutage
) -> dict[str, Any]:
    """Translate django-redis lock arguments to `CacheLock` arguments."""
    return {
        "blocking": blocking,
        "ttl": LOCK_TTL_DEFAULT_S if timeout is None else timeout,
        "renew": timeout is None,
        "wait": ACQUIRE_TIMEOUT_DEFAULT_S if blocking_timeout is None else blocking_timeout,
        "outage": outage,
    }


class _ThreadLocalLockState(threading.local):
    """Thread-local record of a lock acquired outside a ``with`` block."""

    held: Held | None = None

    def get(self, name: str, action: str) -> Held:
        """Return the lock held by this thread. Raises LockError if there is none."""
        if self.held is None:
            raise LockError(name, f"is not held by this caller and cannot be {action}")
        return self.held

    def is_held(self) -> bool:
        """Return whether this thread still holds the lock."""
        try:
            if self.held is not None:
                self.held.check()
        except LockLostError:
            return False
        return self.held is not None


def _wait_ms(blocking: bool, blocking_timeout: float | None) -> int | None:
    if not blocking:
        return 0
    return None if blocking_timeout is None else round(1_000 * blocking_timeout)


def _require(held: Held | bool, name: str) -> Held:
    if not isinstance(held, Held):
        raise LockTimeoutError(name, "cannot be acquired without blocking")
    return held


def _extended_ttl_ms(held: Held, seconds: float, replace_ttl: bool) -> int:
    remaining_ms = 0 if replace_ttl else max(0, held.until_ms - clock.monotonic_ms())
    return remaining_ms + round(1_000 * seconds)


class CacheLock(Lock):
    """A :class:`~pycluster.client.patterns.Lock` for a ``with`` block, or for ``acquire`` and ``release``."""

    def __init__(self, cluster: Cluster[Any], name: str, blocking: bool = True, **settings: Any) -> None:
        super().__init__(cluster, name, **settings)
        self._local, self._blocking = _ThreadLocalLockState(), blocking

    def acquire(self, blocking: bool | None = None, blocking_timeout: float | None = None) -> Any:
        """Acquire the lock. Return a truthy value on success.

        Args:
            blocking: If True, wait for the lock and raise LockTimeoutError on timeout. If False, return False
                immediately when the lock is held. Defaults to the lock's ``blocking``.
            blocking_timeout: Wait at most this many seconds, and return False on timeout.
        """
        blocking = self._blocking if blocking is None else blocking
        try:
            steps = self._steps.acquire(_wait_ms(blocking, blocking_timeout))
            self._local.held = self._driver.run(steps)
        except LockTimeoutError:
            if blocking and blocking_timeout is None:
                raise
            return False
        return self._local.held

    def _acquire_for_block(self) -> Held:
        return _require(self.acquire(), self._steps.name)

    def release(self, held: Held | None = None) -> None:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        if held is None:
            held, self._local.held = self._local.get(self._steps.name, "released"), None
        super().release(held)

    def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Add ``additional_time`` seconds to the TTL, or replace it if ``replace_ttl``. Raises
        LockLostError.
        """
        held = self._local.get(self._steps.name, "extended")
        self._driver.run(self._steps.renew(held, _extended_ttl_ms(held, additional_time, replace_ttl)))
        return True

    def reacquire(self) -> bool:
        """Reset the lock's TTL to its full ``timeout``. Raises LockLostError."""
        self.renew(self._local.get(self._steps.name, "extended"))
        return True

    def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return self._driver.run(self._steps.is_held())

    def owned(self) -> bool:
        """Return whether this thread holds the lock."""
        return self._local.is_held()


class AsyncCacheLock(AsyncLock):
    """Async version of :class:`CacheLock`, for an ``async with`` block or for use by a single task."""

    def __init__(self, cluster: AsyncCluster[Any], name: str, blocking: bool = True, **settings: Any) -> None:
        super().__init__(cluster, name, **settings)
        self._local, self._blocking = _ThreadLocalLockState(), blocking

    async def acquire(self, blocking: bool | None = None, blocking_timeout: float | None = None) -> Any:
        """Acquire the lock. See :meth:`CacheLock.acquire`."""
        blocking = self._blocking if blocking is None else blocking
        try:
            steps = self._steps.acquire(_wait_ms(blocking, blocking_timeout))
            self._local.held = await self._driver.run(steps)
        except LockTimeoutError:
            if blocking and blocking_timeout is None:
                raise
            return False
        return self._local.held

    async def _acquire_for_block(self) -> Held:
        return _require(await self.acquire(), self._steps.name)

    async def release(self, held: Held | None = None) -> None:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        if held is None:
            held, self._local.held = self._local.get(self._steps.name, "released"), None
        await super().release(held)

    async def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Add ``additional_time`` seconds to the TTL, or replace it if ``replace_ttl``. Raises
        LockLostError.
        """
        held = self._local.get(self._steps.name, "extended")
        await self._driver.run(self._steps.renew(held, _extended_ttl_ms(held, additional_time, replace_ttl)))
        return True

    async def reacquire(self) -> bool:
        """Reset the lock's TTL to its full ``timeout``. Raises LockLostError."""
        await self.renew(self._local.get(self._steps.name, "extended"))
        return True

    async def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return await self._driver.run(self._steps.is_held())

    def owned(self) -> bool:
        """Return whether this task holds the lock."""
        return self._local.is_held()
