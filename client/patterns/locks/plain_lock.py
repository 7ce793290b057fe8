# Generated from async_plain_lock.py by scripts/blocking. Do not edit.
"""The lock returned by ``cluster.lock("name", timeout=10)``. It interoperates with redis-py's locks.

For automatic renewal and fencing tokens, use :class:`~pycluster.client.patterns.locks.lock.Lock`.
"""

from __future__ import annotations

from typing import Any, Literal, Self

from pycluster.client.cluster import Cluster
from pycluster.client.patterns.errors import LockError
from pycluster.client.patterns.locks.plain_locking import PlainLocking
from pycluster.client.patterns.steps.blocking_driver import BlockingDriver
from pycluster.client.protocol.resp import Argument


class PlainLock(PlainLocking):
    """A mutual exclusion lock that is held until it is released or its ``timeout`` expires."""

    def __init__(
        self,
        cluster: Cluster[Any],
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
        self._driver = BlockingDriver(cluster)

    def acquire(
        self,
        sleep: float | None = None,
        blocking: bool | None = None,
        blocking_timeout: float | None = None,
        token: Argument | None = None,
    ) -> bool:
        """Acquire the lock. Return False if another caller holds it. Arguments override the lock's
        defaults.
        """
        return self._driver.run(self._acquire_steps(sleep, blocking, blocking_timeout, token))

    def release(self) -> None:
        """Release the lock. Raises LockLostError if it was lost, or LockError if it was never acquired."""
        self._driver.run(self._release_steps())

    def extend(self, additional_time: float, replace_ttl: bool = False) -> Literal[True]:
        """Add ``additional_time`` seconds to the TTL, or replace the TTL if ``replace_ttl`` is set.

        Raises the same errors as :meth:`release`.
        """
        return self._driver.run(self._extend_steps(additional_time, replace_ttl))

    def reacquire(self) -> Literal[True]:
        """Reset the lock's TTL to its full ``timeout``. Raises the same errors as :meth:`release`."""
        return self._driver.run(self._extend_steps(None, replace=True))

    def locked(self) -> bool:
        """Return whether any caller holds the lock."""
        return self._driver.run(self._read_holder_token()) is not None

    def owned(self) -> bool:
        """Return whether this object holds the lock."""
        return self._token is not None and self._driver.run(self._read_holder_token()) == self._token

    def __enter__(self) -> Self:
        return self._check_acquired(self.acquire())

    def __exit__(self, *exc_info: object) -> None:
        try:
            self.release()
        except LockError as exc:
            self._handle_release_error(exc, failed=exc_info[0] is not None)
