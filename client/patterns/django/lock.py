"""Locks for the Django cache, compatible with the django-redis lock API."""

import asyncio
import weakref
from collections.abc import Mapping
from types import SimpleNamespace
from typing import Any, Final

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.connections.gevent_support import ThreadLocal
from pycluster.client.errors import UsageError
from pycluster.client.patterns.django.arguments import to_seconds
from pycluster.client.patterns.errors import LockError, LockTimeoutError
from pycluster.client.patterns.locks.lock import AsyncLock, Lock, start_renewal, stop_renewal
from pycluster.client.patterns.locks.locking import Held, LockSteps
from pycluster.client.patterns.steps.durations import SECONDS_MAX
from pycluster.client.patterns.steps.steps import Steps

LOCK_TTL_DEFAULT_S: Final = 10.0
_WAIT_S_MAX: Final = SECONDS_MAX - 1


class _CallersLocks(set[Held]):
    """Keeps the acquisitions of a task or thread alive."""

    _prune_at_size = 0

    def keep(self, held: Held) -> None:
        """Add an acquisition. Whenever the set has doubled, drop those that are lost or have expired."""
        if len(self) >= self._prune_at_size:
            self.difference_update([one for one in self if not one._is_valid()])
            self._prune_at_size = 2 * len(self)
        self.add(held)


_thread_state: Final = ThreadLocal()
_task_locks: Final[weakref.WeakKeyDictionary[asyncio.Task[Any], _CallersLocks]] = weakref.WeakKeyDictionary()


def lock_settings(timeout: Any, blocking_timeout: Any, others: Mapping[str, Any]) -> dict[str, Any]:
    """Translate django-redis lock arguments to `Lock` arguments. Raises UsageError for any other."""
    # A release wakes the waiters, so they need no `sleep` between attempts.
    if unsupported := others.keys() - {"sleep", *(["client"] if others.get("client") is None else [])}:
        raise UsageError(f"unsupported lock arguments: {', '.join(sorted(unsupported))}; remove them")
    return {
        "ttl": to_seconds(timeout) if timeout else LOCK_TTL_DEFAULT_S,
        "renew": not timeout,
        "wait": _WAIT_S_MAX if blocking_timeout is None else _wait_s(blocking_timeout),
    }


def _wait_s(blocking_timeout: Any) -> float:
    return min(max(to_seconds(blocking_timeout), 0), _WAIT_S_MAX)


def _callers_locks() -> _CallersLocks:
    """Return the set that keeps acquisitions alive until the current task, or else thread, has finished."""
    if asyncio_loop() is None or (task := asyncio.current_task()) is None:
        if not hasattr(_thread_state, "locks"):
            _thread_state.locks = _CallersLocks()
        locks: _CallersLocks = _thread_state.locks
        return locks
    if task not in _task_locks:
        task.add_done_callback(lambda done: _task_locks.pop(done, None))
    return _task_locks.setdefault(task, _CallersLocks())


class _Ownership:
    """Records which acquisition a lock object stands for, because the django-redis API passes no `Held`.

    Args:
        steps: The lock's steps.
        blocking: The default of ``acquire``.
        thread_local: Whether each thread has its own record.
        renewing_client: The client that renews the lock outside a block, or None if the lock has a timeout.
    """

    def __init__(
        self, steps: LockSteps, blocking: bool, thread_local: bool, renewing_client: Cluster[Any] | None
    ) -> None:
        self._steps, self._blocking, self._renewing_client = steps, blocking, renewing_client
        self._record: Any = ThreadLocal() if thread_local else SimpleNamespace()

    @property
    def held(self) -> Held | None:
        """The current acquisition, if any."""
        return getattr(self._record, "held", None)

    def require(self, action: str) -> Held:
        """Return the current acquisition. Raises LockError if there is none."""
        if (held := self.held) is None:
            raise LockError(self._steps.name, f"is not held by this caller and cannot be {action}")
        return held

    def acquire(self, blocking: bool | None = None, blocking_timeout: Any = None) -> Steps[Held | None]:
        """Acquire the lock. If it stays held, return None unless the wait was the lock's own."""
        wait_ms = None if blocking_timeout is None else round(1_000 * _wait_s(blocking_timeout))
        if not (self._blocking if blocking is None else blocking):
            wait_ms = 0
        try:
            held = self._record.held = yield from self._steps.acquire(wait_ms)
        except LockTimeoutError:
            if wait_ms is None:
                raise
            return None
        return held

    def acquire_for_block(self) -> Steps[Held]:
        """Acquire the lock. Raises LockTimeoutError."""
        if (held := (yield from self.acquire())) is None:
            raise LockTimeoutError(self._steps.name, "cannot be acquired without blocking")
        return held

    def renew_until_released(self, held: Held) -> None:
        """Renew a lock that has no timeout, even if the caller drops the lock object.

        The renewal ends when ``held`` becomes garbage: the acquiring task or thread has finished, and no
        caller can release the lock through the lock object or through ``held``.
        """
        if self._renewing_client is not None and held.owner:
            _callers_locks().keep(held)
            start_renewal(self._renewing_client, self._steps, held)

    def end(self, held: Held | None) -> None:
        """Stop renewing an acquisition, by default the current one, and forget it."""
        if (held := held or self.held) is not None:
            stop_renewal(held)
            _callers_locks().discard(held)
            if self.held is held:
                self._record.held = None

    def extend(self, additional_time: Any, replace_ttl: bool) -> Steps[bool]:
        """Change the TTL of the current acquisition."""
        return self._steps.extend(self.require("extended"), additional_time, replace_ttl)


def _refuse_token(token: object) -> None:
    if token is not None:
        raise UsageError(
            "acquire() takes no token, because callers with equal tokens would all hold the lock; "
            "to release it in another thread, share a lock with thread_local=False"
        )


class CacheLock(Lock):
    """A :class:`~pycluster.client.patterns.Lock` for a ``with`` block, or for ``acquire`` and ``release``."""

    def __init__(
        self,
        cluster: Cluster[Any],
        name: str,
        blocking: bool = True,
        thread_local: bool = True,
        **settings: Any,
    ) -> None:
        super().__init__(cluster, name, **settings)
        self._ownership = _Ownership(
            self._steps, blocking, thread_local, cluster if self._auto_renew else None
        )

    def acquire(
        self,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        *,
        sleep: float | None = None,
        token: object = None,
    ) -> Any:
        """Acquire the lock. Return a truthy value on success.

        Args:
            blocking: If True, wait for the lock and raise LockTimeoutError on timeout. If False, return False
                immediately when the lock is held. Defaults to the lock's ``blocking``.
            blocking_timeout: Wait at most this many seconds, and return False on timeout.
            sleep: Has no effect, because a release wakes the waiters.
            token: Must be None. The lock generates its own token.
        """
        _refuse_token(token)
        if (held := self._driver.run(self._ownership.acquire(blocking, blocking_timeout))) is None:
            return False
        try:
            self._ownership.renew_until_released(held)
            return held
        except BaseException:
            self._release_quietly(held)
            raise

    def _acquire_for_block(self) -> Held:
        return self._driver.run(self._ownership.acquire_for_block())

    def release(self, held: Held | None = None) -> None:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        try:
            held = held or self._ownership.require("released")
            self._ownership.end(held)
        except BaseException:  # a signal handler may have raised before the renewal was stopped
            self._ownership.end(held)
            raise
        super().release(held)

    def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Add ``additional_time`` seconds to the TTL, or replace it if ``replace_ttl``. Raises
        LockLostError.
        """
        return self._driver.run(self._ownership.extend(additional_time, replace_ttl))

    def reacquire(self) -> bool:
        """Reset the lock's TTL to its full ``timeout``. Raises LockLostError."""
        self.renew(self._ownership.require("extended"))
        return True

    def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return self._driver.run(self._steps.is_held())

    def owned(self) -> bool:
        """Return whether this caller holds the lock, according to the server."""
        held = self._ownership.held
        return held is not None and self._driver.run(self._steps.is_held_by(held))


class AsyncCacheLock(AsyncLock):
    """Async version of :class:`CacheLock`, whose object must not be shared by competing tasks.

    Outside a block, ``blocking_client`` renews the lock, so that the renewal needs no task.
    """

    def __init__(
        self,
        cluster: AsyncCluster[Any],
        blocking_client: Cluster[Any],
        name: str,
        blocking: bool = True,
        thread_local: bool = True,
        **settings: Any,
    ) -> None:
        super().__init__(cluster, name, **settings)
        renewing_client = blocking_client if self._auto_renew else None
        self._ownership = _Ownership(self._steps, blocking, thread_local, renewing_client)

    async def acquire(
        self,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        *,
        sleep: float | None = None,
        token: object = None,
    ) -> Any:
        """Acquire the lock. See :meth:`CacheLock.acquire`."""
        _refuse_token(token)
        if (held := await self._driver.run(self._ownership.acquire(blocking, blocking_timeout))) is None:
            return False
        try:
            self._ownership.renew_until_released(held)
            return held
        except BaseException:
            self._ownership.end(held)
            raise

    async def _acquire_for_block(self) -> Held:
        return await self._driver.run(self._ownership.acquire_for_block())

    async def release(self, held: Held | None = None) -> None:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        try:
            held = held or self._ownership.require("released")
            self._ownership.end(held)
        except BaseException:  # a signal handler may have raised before the renewal was stopped
            self._ownership.end(held)
            raise
        await super().release(held)

    async def extend(self, additional_time: float, replace_ttl: bool = False) -> bool:
        """Add ``additional_time`` seconds to the TTL, or replace it if ``replace_ttl``. Raises
        LockLostError.
        """
        return await self._driver.run(self._ownership.extend(additional_time, replace_ttl))

    async def reacquire(self) -> bool:
        """Reset the lock's TTL to its full ``timeout``. Raises LockLostError."""
        await self.renew(self._ownership.require("extended"))
        return True

    async def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return await self._driver.run(self._steps.is_held())

    def owned(self) -> bool:
        """Return whether this caller holds the lock. The check is local, so it misses a recent deletion."""
        return (held := self._ownership.held) is not None and held._is_valid()
