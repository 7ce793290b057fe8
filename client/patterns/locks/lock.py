"""Distributed locks for threads, tasks and processes across machines."""

from __future__ import annotations

import logging
import threading
from collections.abc import AsyncIterator, Iterator
from contextlib import (
    AbstractAsyncContextManager,
    AbstractContextManager,
    asynccontextmanager,
    contextmanager,
)
from typing import Any, Final

import anyio

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.errors import ClusterError
from pycluster.client.forks import fork_generation
from pycluster.client.patterns.errors import LockLostError
from pycluster.client.patterns.locks.locking import Held, LockSteps
from pycluster.client.patterns.steps.async_driver import AsyncDriver
from pycluster.client.patterns.steps.blocking_driver import BlockingDriver
from pycluster.client.patterns.steps.durations import Duration
from pycluster.client.patterns.steps.outages import InOutage, OutagePolicy
from pycluster.runtime import clock

log = logging.getLogger(__name__)

RENEWALS_PER_TTL: Final = 3
ACQUIRE_TIMEOUT_DEFAULT_S: Final = 10.0


class Lock:
    """A cluster-wide mutual exclusion lock with automatic renewal and fencing tokens.

    ``with Lock(cluster, "report") as held:`` waits for the lock and renews it in a background thread until
    the block exits. ``held.token`` is the fencing token, and ``held.check()`` raises if the lock was lost.

    Args:
        cluster: The client to use.
        name: The lock's key.
        ttl: The lease duration, which is how long other callers wait if the holder dies.
        wait: How long to wait for the lock. 0 means do not wait.
        renew: If True, renew the lock until the block exits. If False, it expires after ``ttl``.
        outage: The behaviour while the cluster is unavailable: "allow" continues without the lock, "refuse"
            acts as if another caller held it, and "raise" raises the error.
    """

    def __init__(
        self,
        cluster: Cluster[Any],
        name: str,
        *,
        ttl: Duration = 10.0,
        wait: Duration = ACQUIRE_TIMEOUT_DEFAULT_S,
        renew: bool = True,
        outage: InOutage = "raise",
    ) -> None:
        self._driver = BlockingDriver(cluster)
        wait_slice_s = min(1.0, cluster.options.timeout_s / 2)
        self._steps = LockSteps(name, ttl, wait, wait_slice_s, OutagePolicy.from_mode(cluster, outage))
        self._auto_renew = renew
        self._blocks: dict[int, AbstractContextManager[Held]] = {}

    def acquire(self) -> Held:
        """Acquire the lock for ``ttl``. Raises LockTimeoutError if another caller still holds it after
        ``wait``.
        """
        return self._driver.run(self._steps.acquire())

    def renew(self, held: Held) -> None:
        """Reset the lock's expiry to ``ttl`` from now. Raises LockLostError if the lock was lost."""
        self._driver.run(self._steps.renew(held))

    def release(self, held: Held) -> None:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        self._driver.run(self._steps.release(held))

    def __enter__(self) -> Held:
        block = self._hold()
        held = block.__enter__()
        self._blocks[threading.get_ident()] = block
        return held

    def __exit__(self, *exc_info: Any) -> None:
        self._blocks.pop(threading.get_ident()).__exit__(*exc_info)

    def _acquire_for_block(self) -> Held:
        return self.acquire()

    @contextmanager
    def _hold(self) -> Iterator[Held]:
        held, stop, generation = self._acquire_for_block(), threading.Event(), fork_generation()
        renewer = threading.Thread(
            target=self._renew_loop, args=(held, stop, generation), name="pycluster-lock", daemon=True
        )

        def finish() -> None:
            if generation == fork_generation():  # a forked child leaves the lock to its parent
                _stop_renewer(renewer, stop)
                self.release(held)

        if self._auto_renew:
            renewer.start()
        try:
            yield held
        except BaseException:
            try:
                finish()
            except LockLostError as exc:
                log.warning("%s", exc)  # do not mask the block's exception
            raise
        finish()

    def _renew_loop(self, held: Held, stop: threading.Event, generation: int) -> None:
        while not stop.wait(self._steps.ttl_ms / RENEWALS_PER_TTL / 1_000):
            if generation != fork_generation():  # a greenlet survives a fork
                return
            try:
                self.renew(held)
            except LockLostError:
                return  # the holder detects the loss on check or release
            except ClusterError as exc:
                log.warning("failed to renew lock %r, will retry: %s", held.name, exc)


def _stop_renewer(renewer: threading.Thread, stop: threading.Event) -> None:
    stop.set()
    if renewer.ident is not None:
        renewer.join()


class AsyncLock:
    """Async version of :class:`Lock`.

    If the lock is lost or expires, the ``async with`` block is cancelled and raises LockLostError.
    """

    def __init__(
        self,
        cluster: AsyncCluster[Any],
        name: str,
        *,
        ttl: Duration = 10.0,
        wait: Duration = ACQUIRE_TIMEOUT_DEFAULT_S,
        renew: bool = True,
        outage: InOutage = "raise",
    ) -> None:
        self._driver = AsyncDriver(cluster)
        wait_slice_s = min(1.0, cluster.options.timeout_s / 2)
        self._steps = LockSteps(name, ttl, wait, wait_slice_s, OutagePolicy.from_mode(cluster, outage))
        self._auto_renew = renew
        self._blocks: dict[int, AbstractAsyncContextManager[Held]] = {}

    async def acquire(self) -> Held:
        """Acquire the lock for ``ttl``. Raises LockTimeoutError if another caller still holds it after
        ``wait``.
        """
        return await self._driver.run(self._steps.acquire())

    async def renew(self, held: Held) -> None:
        """Reset the lock's expiry to ``ttl`` from now. Raises LockLostError if the lock was lost."""
        await self._driver.run(self._steps.renew(held))

    async def release(self, held: Held) -> None:
        """Release the lock. Raises LockLostError if another caller may have held it in the meantime."""
        await self._driver.run(self._steps.release(held))

    async def __aenter__(self) -> Held:
        block = self._hold()
        held = await block.__aenter__()
        self._blocks[anyio.get_current_task().id] = block
        return held

    async def __aexit__(self, *exc_info: Any) -> None:
        await self._blocks.pop(anyio.get_current_task().id).__aexit__(*exc_info)

    async def _acquire_for_block(self) -> Held:
        return await self.acquire()

    @asynccontextmanager
    async def _hold(self) -> AsyncIterator[Held]:
        held, generation = await self._acquire_for_block(), fork_generation()
        error: BaseException | None = None
        try:
            async with anyio.create_task_group() as group:
                if self._auto_renew:
                    group.start_soon(self._renew_loop, held, group.cancel_scope)
                try:
                    yield held
                except anyio.get_cancelled_exc_class():
                    raise
                except BaseException as exc:  # re-raised outside the task group, which would wrap it
                    error = exc
                group.cancel_scope.cancel()
        except BaseException as exc:
            error = exc
        try:
            if generation == fork_generation():  # a forked child leaves the lock to its parent
                await self.release(held)
        except LockLostError as exc:
            if error is None:
                raise
            log.warning("%s", exc)
        if error is not None:
            raise error

    async def _renew_loop(self, held: Held, block: anyio.CancelScope) -> None:
        while not held.lost:
            # Without a successful renewal, another caller may acquire the lock as soon as it expires.
            with anyio.move_on_after((held.until_ms - clock.monotonic_ms()) / 1_000) as validity:
                await anyio.sleep(self._steps.ttl_ms / RENEWALS_PER_TTL / 1_000)
                try:
                    await self.renew(held)
                except LockLostError:
                    held.lost = True
                except ClusterError as exc:
                    log.warning("failed to renew lock %r, will retry: %s", held.name, exc)
            if validity.cancelled_caught and clock.monotonic_ms() >= held.until_ms:
                held.lost = True
        block.cancel()
