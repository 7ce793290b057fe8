"""Distributed locks for threads, tasks and processes across machines."""

import logging
import types
import weakref
from collections.abc import Callable
from typing import Any, Final, cast

import anyio

from pycluster.client.async_cluster import AsyncCluster
from pycluster.client.cluster import Cluster
from pycluster.client.connections.gevent_support import ThreadLocal
from pycluster.client.errors import ClusterError
from pycluster.client.forks import fork_generation
from pycluster.client.key_names import describe_key
from pycluster.client.patterns.drivers.async_driver import AsyncDriver
from pycluster.client.patterns.drivers.blocking_driver import BlockingDriver
from pycluster.client.patterns.drivers.renewer import RENEWER, RETRIES_PER_INTERVAL, renewal_client
from pycluster.client.patterns.errors import LockError, LockLostError
from pycluster.client.patterns.locks.locking import Held, LockSteps
from pycluster.client.patterns.steps.durations import Duration
from pycluster.client.patterns.steps.outages import InOutage, OutagePolicy
from pycluster.runtime import clock

log = logging.getLogger(__name__)


RENEWALS_PER_TTL: Final = 3
ACQUIRE_TIMEOUT_DEFAULT_S: Final = 10.0


class _ExitDescriptor:
    """Binds ``Lock.__exit__``, and passes a weak reference to the bound method on to ``__enter__``.

    A signal handler can raise before the first line of ``__exit__``, so no code there is certain to run. But
    a ``with`` statement binds the method before it enters its block, and drops it however the block exits.
    """

    def __init__(self, function: Callable[..., Any]) -> None:
        self._function = function

    def __get__(self, lock: Lock | None, owner: type | None = None) -> Callable[..., Any]:
        if lock is None:
            return self._function
        method = types.MethodType(self._function, lock)
        lock._thread.exit_method = weakref.ref(method)
        return method


def _track_block[F: Callable[..., Any]](function: F) -> F:
    return cast(F, _ExitDescriptor(function))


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
        policy = OutagePolicy.from_mode(cluster, outage)
        self._steps = LockSteps(
            name, ttl, wait, wait_slice_s, self._driver.waiters, policy, run=self._driver.run
        )
        self._auto_renew = renew
        self._thread = ThreadLocal()  # owns the `Held` of each block, so a renewal ends with its thread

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
        stop_renewal(held)
        self._driver.run(self._steps.release(held))

    def __enter__(self) -> Held:
        outer, exit_method = getattr(self._thread, "blocks", ()), getattr(self._thread, "exit_method", None)
        is_with_statement = exit_method is not None and exit_method() is not None
        held = self._acquire_for_block()
        try:
            self._thread.blocks = (*outer, (held, fork_generation()))
            if self._auto_renew:
                start_renewal(
                    self._driver.client, self._steps, held, exit_method if is_with_statement else None
                )
            return held
        except BaseException:
            self._thread.blocks = outer
            self._release_quietly(held)
            raise

    @_track_block
    def __exit__(self, *exc_info: Any) -> None:
        if not (blocks := getattr(self._thread, "blocks", ())):
            raise LockError(self._steps.name, "must be released by the thread that has entered its block")
        (held, generation), self._thread.blocks = blocks[-1], blocks[:-1]
        if generation != fork_generation():
            return  # a forked child leaves the lock to its parent
        if exc_info and exc_info[0] is not None:
            self._release_quietly(held)
        else:
            self.release(held)

    def _acquire_for_block(self) -> Held:
        return self.acquire()

    def _release_quietly(self, held: Held) -> None:
        """Release the lock without masking the exception that is being handled."""
        try:
            self.release(held)
        except LockLostError as exc:
            log.warning("%s", exc)


def start_renewal(
    cluster: Cluster[Any], steps: LockSteps, held: Held, is_needed: Callable[[], object] | None = None
) -> None:
    """Renew a lock in the background until it is released or lost.

    The renewal also ends when ``held`` is garbage, or when ``is_needed`` returns a false value.
    """

    def renew(held: Held) -> None:
        if is_needed is not None and not is_needed():
            stop_renewal(held)
            return
        if steps.is_extended(held):
            return
        try:
            is_held = BlockingDriver(renewal_client(cluster)).run(steps.try_renew(held))
        except ClusterError as exc:
            if clock.monotonic_ms() < held.until_ms:
                log.warning("failed to renew lock %s, will retry: %s", describe_key(held.name), exc)
                raise
            is_held = False
        if not is_held and RENEWER.stop(held):  # a renewal that follows the release is not a loss
            held.lost = True

    held._is_renewed = True
    if held.owner:
        RENEWER.start(held, renew, max(1, steps.ttl_ms // RENEWALS_PER_TTL))


def stop_renewal(held: Held) -> None:
    """End the effect of :func:`start_renewal`, if any."""
    RENEWER.stop(held)


class _AsyncBlock:
    """An ``async with`` block, whose task group runs the renewal and is cancelled if the lock is lost."""

    def __init__(self, held: Held) -> None:
        self.held, self.generation, self.task_id = held, fork_generation(), anyio.get_current_task().id
        self.group, self.renewal = anyio.create_task_group(), anyio.CancelScope()

    async def close(self, error: BaseException | None) -> bool:
        """Stop the renewal. Return whether ``error`` is more than the block's own cancellation."""
        self.renewal.cancel()
        if self.task_id != anyio.get_current_task().id:
            return error is not None  # only the entering task can exit a task group
        if isinstance(error, anyio.get_cancelled_exc_class()):
            return not await self.group.__aexit__(type(error), error, error.__traceback__)
        self.group.cancel_scope.cancel()
        await self.group.__aexit__(None, None, None)  # the task group would wrap the error
        return error is not None


class AsyncLock:
    """Async version of :class:`Lock`.

    If the lock is lost or expires, the ``async with`` block is cancelled and raises LockLostError. If another
    task continues the block, that task is not cancelled, and gets the error when it exits the block.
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
        policy = OutagePolicy.from_mode(cluster, outage)
        self._steps = LockSteps(
            name, ttl, wait, wait_slice_s, self._driver.waiters, policy, run=self._driver.run
        )
        self._auto_renew = renew
        self._blocks: list[_AsyncBlock] = []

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
        stop_renewal(held)
        await self._driver.run(self._steps.release(held))

    async def __aenter__(self) -> Held:
        held = await self._acquire_for_block()
        try:
            block = _AsyncBlock(held)
            await block.group.__aenter__()
        except BaseException:
            await self._release_quietly(held)
            raise
        self._blocks.append(block)
        if self._auto_renew:
            held._is_renewed = True
            block.group.start_soon(self._renew_block, block)
        return held

    async def __aexit__(self, *exc_info: Any) -> None:
        if not self._blocks:
            raise LockError(self._steps.name, "has no block to exit")
        # Only the newest block can hold the lock, so a task that has entered none takes the oldest.
        own = [block for block in self._blocks if block.task_id == anyio.get_current_task().id]
        block = own[-1] if own else self._blocks[0]
        self._blocks.remove(block)
        has_failed = True
        try:
            has_failed = await block.close(exc_info[1] if exc_info else None)
        finally:
            if block.generation == fork_generation():  # a forked child leaves the lock to its parent
                await (self._release_quietly if has_failed else self.release)(block.held)

    async def _acquire_for_block(self) -> Held:
        return await self.acquire()

    async def _release_quietly(self, held: Held) -> None:
        """Release the lock without masking the exception that is being handled."""
        try:
            await self.release(held)
        except LockLostError as exc:
            log.warning("%s", exc)

    async def _renew_block(self, block: _AsyncBlock) -> None:
        with block.renewal:
            await self._renew_until_lost(block.held)
            block.group.cancel_scope.cancel()

    async def _renew_until_lost(self, held: Held) -> None:
        pause_s = interval_s = self._steps.ttl_ms / RENEWALS_PER_TTL / 1_000
        margin_s = self._steps.ttl_ms / 1_000 - interval_s
        while not held.lost:
            # Without a successful renewal, another caller may acquire the lock as soon as it expires.
            with anyio.move_on_after((held.until_ms - clock.monotonic_ms()) / 1_000) as validity:
                await anyio.sleep(pause_s)
                try:
                    if not self._steps.is_extended(held):
                        await self.renew(held)
                    # A busy event loop may have read the reply late.
                    pause_s = max(0, (held.until_ms - clock.monotonic_ms()) / 1_000 - margin_s)
                except LockLostError:
                    held.lost = True
                except ClusterError as exc:
                    log.warning("failed to renew lock %s, will retry: %s", describe_key(held.name), exc)
                    pause_s = interval_s / RETRIES_PER_INTERVAL
            if validity.cancelled_caught and clock.monotonic_ms() >= held.until_ms:
                held.lost = True
