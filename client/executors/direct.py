"""The shortest path for the commands of a blocking cache: the accelerator makes their first attempt.

After each wait for a server the CPU's caches are cold, so the executor's Python code costs as much as the
system calls. A slow, large or unusual reply is read here, and errors follow the executor's retry rules.
"""

from __future__ import annotations

import functools
import os
from typing import Any

from pycluster.client.address import Address
from pycluster.client.errors import ClusterError, ConnectionFailedError, ConnectionLostError
from pycluster.client.executors.executor import Executor
from pycluster.client.executors.observed import ObservedExecutor
from pycluster.client.forks import IS_CURRENT, check_fork
from pycluster.client.protocol import accelerator
from pycluster.client.protocol.accelerator.pure.direct import UnfinishedTrip
from pycluster.client.protocol.command_table import Access
from pycluster.client.protocol.request import Request
from pycluster.client.protocol.resp import Argument
from pycluster.client.routing.batch import Batch
from pycluster.client.routing.batch_items import Attempt
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.runtime import clock


class DirectPath:
    """Sends idempotent commands that need no token, whose first argument is their key. Thread-safe."""

    def __init__(self, executor: Executor, breaker: CircuitBreaker) -> None:
        self._executor, self._breaker = executor, breaker
        self._slots, self._refresh = executor.router.slots, executor.router.refresh
        self._telemetry = executor._telemetry if isinstance(executor, ObservedExecutor) else None

    def send(self, commands: list[tuple[Argument, ...]], fail_fast: bool) -> list[Any] | None:
        """Return the binary replies, including errors, or None if the caller must use the client instead.

        With ``fail_fast``, the limits of the circuit breaker apply.
        """
        if not IS_CURRENT[0]:
            check_fork()
        if (
            self._breaker._next_probe_ms
            or self._refresh.unresponsive
            or (self._telemetry is not None and self._telemetry.is_enabled())
        ):
            return None
        now_ms = clock.monotonic_ns() // 1_000_000
        result = accelerator.send_direct(self._slots._shards, self._executor._pools, commands, now_ms)
        if isinstance(result, tuple):
            return self._finish(commands, *result, now_ms, fail_fast)
        return result

    def _finish(
        self,
        commands: list[tuple[Argument, ...]],
        replies: list[Any],
        trips: list[UnfinishedTrip],
        start_ms: int,
        fail_fast: bool,
    ) -> list[Any]:
        """Complete the round trips, and retry the failed commands in one batch."""
        failed: list[tuple[int, Address]] = []
        try:
            timeout_ms, retries_max = self._executor.options.timeout_ms, None
            if fail_fast:
                budget = self._breaker.budget
                timeout_ms, retries_max = min(timeout_ms, budget.limit_ms), budget.retries_max
            for trip in trips:
                pool, _, positions, *_ = trip
                accelerator.scatter(replies, positions, _finish_trip(trip, start_ms + timeout_ms))
                failed += [(at, pool.address) for at in positions if isinstance(replies[at], ClusterError)]
        finally:
            for pool, borrowed, *_ in trips:
                pool.discard(borrowed)
        if failed:
            batch, items = Batch(self._executor.router, start_ms + timeout_ms, retries_max), {}
            for at, address in failed:
                request: Request[Any] = Request(commands[at], commands[at][1], Access.IDEMPOTENT, None, True)
                attempt = Attempt(request, None, replies[at], address)
                items[at] = batch.add_attempted(attempt, timeout_ms=timeout_ms, now_ms=clock.monotonic_ms())
            self._executor.run_batch(batch)
            for at, item in items.items():
                replies[at] = item.reply
        return replies


def _finish_trip(trip: UnfinishedTrip, deadline_ms: int) -> list[Any]:
    """Return the reply or error of each command, and release the connection unless it has failed."""
    pool, borrowed, positions, unsent, received, errno = trip
    connection = borrowed[0].connection
    replies: list[Any] = []
    try:
        if unsent:
            connection.write(unsent, deadline_ms=deadline_ms)
        connection.receive(functools.partial(_replay_recv, received, errno))
        connection.read_replies(b"\1" * len(positions), replies, deadline_ms=deadline_ms)
        pool.release(borrowed)
    except ClusterError as exc:
        # The first of several commands may have been sent in full.
        is_ambiguous = len(positions) > 1 and isinstance(exc, ConnectionFailedError)
        error = ConnectionLostError(pool.address, str(exc)) if is_ambiguous else exc
        replies += [error] * (len(positions) - len(replies))
        pool.drop_idle()  # the idle connections have probably failed too
    return replies


def _replay_recv(received: bytes, errno: int, _socket: object) -> bytes:
    if errno:
        raise OSError(errno, os.strerror(errno))
    return received
