"""The lock returned by ``cluster.lock("name", timeout=10)``. It interoperates with redis-py's locks.

For automatic renewal and fencing tokens, use :class:`~pycluster.client.patterns.locks.lock.AsyncLock`.
"""

from __future__ import annotations

from typing import Any, Literal, Self

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.patterns.errors import LockError
from pycluster.client.patterns.locks.plain_locking import PlainLocking
from pycluster.client.patterns.steps.async_driver import AsyncDriver
from pycluster.client.protocol.resp import Argument


class AsyncPlainLock(PlainLocking):
    """A mutual exclusion lock that is held until it is released or its ``timeout`` expires."""

    def __init__(
        self,
        cluster: AsyncCluster[Any],
        name: str,
        timeout: float | None = None,
        sleep: float = 0.1,
        blocking: bool = True,
        blocking_timeout: float | None = None,
        thread_local: bool = True,
        raise_on_release_error: bool = True,
    ) -> None:
        super().__init__(
            name, timeout, sleep, blocking, blocking_timeout, thread_local, raise_on_release_error
        )
        self._driver = AsyncDriver(cluster)

    async def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: Argument | None = None,
    ) -> bool:
        """Acquire the lock. Return False if another caller holds it. Arguments override the lock's
        defaults.
        """
        return await self._driver.run(self._acquire_steps(sleep, blocking, blocking_timeout, token))

    async def release(self) -> None:
        """Release the lock. Raises LockLostError if it was lost, or LockError if it was never acquired."""
        await self._driver.run(self._release_steps())

    async def extend(self, additional_time: float, replace_ttl: bool = False) -> Literal[True]:
        """Add ``additional_time`` seconds to the TTL, or replace the TTL if ``replace_ttl`` is set.

        Raises the same errors as :meth:`release`.
        """
        return await self._driver.run(self._extend_steps(additional_time, replace_ttl))

    async def reacquire(self) -> Literal[True]:
        """Reset the lock's TTL to its full ``timeout``. Raises the same errors as :meth:`release`."""
        return await self._driver.run(self._extend_steps(None, replace=True))

    async def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return await self._driver.run(self._read_holder_token()) is not None

    async def owned(self) -> bool:
        """Return whether this object holds the lock."""
        return self._token is not None and await self._driver.run(self._read_holder_token()) == self._token

    async def __aenter__(self) -> Self:
        return self._check_acquired(await self.acquire())

    async def __aexit__(self, *exc_info: object) -> None:
        try:
            await self.release()
        except LockError as exc:
            self._handle_release_error(exc, failed=exc_info[0] is not None)
