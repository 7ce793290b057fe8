"""Locks and fallbacks during an outage, and in a busy process. These tests need no server."""

import random
from typing import Any

import pytest

from pycluster.client import Cluster
from pycluster.client.address import Address
from pycluster.client.connections.gevent_support import ThreadEvent
from pycluster.client.errors import (
    FREE_CONNECTION,
    ClusterError,
    ConnectionFailedError,
    DeadlineExceededError,
)
from pycluster.client.options import ClientOptions
from pycluster.client.patterns import SlidingWindow, dropped_invalidations
from pycluster.client.patterns.locks.locking import FOREVER_MS, Held, LockSteps
from pycluster.client.patterns.steps import dropped
from pycluster.client.patterns.steps.outages import InOutage, OutagePolicy
from pycluster.client.patterns.steps.steps import Send
from pycluster.client.patterns.steps.waiters import Waiters
from pycluster.client.routing.circuit_breaker import NORMAL_BUDGET, PROBE_BUDGET, CircuitBreaker
from pycluster.client.routing.router import Router

REFUSED = ConnectionFailedError(Address("a", 1), "refused")
POOL_TIMEOUT = DeadlineExceededError(FREE_CONNECTION, Address("a", 1), maybe_executed=False)


def make_lock_steps(outage: InOutage) -> LockSteps:
    breaker = CircuitBreaker(Router((), ClientOptions(), random.Random(1)))
    return LockSteps("a", 10, 0, 1, Waiters(ThreadEvent), OutagePolicy(breaker, outage))


def held() -> Held:
    return Held("a", 1, "owner", FOREVER_MS)


def fail_first_step(steps: Any) -> Any:
    """Fail the first step with a connection error, and return that step."""
    step = next(steps)
    with pytest.raises((StopIteration, ClusterError)):
        steps.throw(REFUSED)
    return step


def test_release_fails_fast_during_an_outage() -> None:
    lock = make_lock_steps("allow")
    assert fail_first_step(lock.release(held())).hurry is NORMAL_BUDGET
    with pytest.raises(StopIteration):  # the circuit breaker is open, so nothing is sent
        next(lock.release(held()))


def test_renewal_fails_fast_and_opens_the_circuit_breaker() -> None:
    lock = make_lock_steps("refuse")
    assert fail_first_step(lock.renew(held())).hurry is NORMAL_BUDGET
    assert fail_first_step(lock.renew(held())).hurry is PROBE_BUDGET
    with pytest.raises(StopIteration):
        next(lock.release(held()))


def test_lock_with_raise_policy_waits_the_full_timeout_for_a_failover() -> None:
    lock = make_lock_steps("raise")
    assert fail_first_step(lock.release(held())).hurry is None
    assert fail_first_step(lock.release(held())).hurry is None


def test_local_timeout_admits_nobody_and_leaves_the_breaker_closed() -> None:
    lock, client = make_lock_steps("allow"), Cluster()
    limiter = SlidingWindow(client, "a", limit=1, period=1, outage="allow")._limiter
    admissions: list[Any] = [lock.acquire(), limiter.try_acquire("", 1)]
    for steps in admissions:
        next(steps)
        with pytest.raises(DeadlineExceededError, match="pool_size_max"):
            steps.throw(POOL_TIMEOUT)
    assert not client.breaker.is_open
    assert next(lock.acquire())


@pytest.mark.parametrize("outage", ["allow", "raise"])
def test_queued_callers_stop_waiting_when_the_first_caller_finds_an_outage(outage: InOutage) -> None:
    lock = make_lock_steps(outage)
    first, *queued = (lock.acquire(60_000) for _ in range(4))
    next(first)
    waits: list[Any] = [next(steps) for steps in queued]
    with pytest.raises((StopIteration, ConnectionFailedError)):
        first.throw(REFUSED)
    for steps, wait in zip(queued, waits, strict=True):
        assert wait.event.is_set()
        if outage == "raise":
            assert isinstance(steps.send(True), Send)
        else:
            with pytest.raises(StopIteration):
                steps.send(True)


def test_late_reply_that_confirms_the_holder_is_not_a_lost_lock() -> None:
    lock = make_lock_steps("raise")
    for operation, reply in ((lock.renew, 1), (lock.release, [1])):
        steps = operation(Held("a", 1, "owner", until_ms=0))
        next(steps)
        with pytest.raises(StopIteration):
            steps.send(reply)


def test_dropped_invalidations_are_counted_and_logged_at_a_bounded_rate(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(dropped._DROPS, "next_log_ms", 0)
    policy, before = OutagePolicy(Cluster().breaker, "allow"), dropped_invalidations()
    for _ in range(3):
        steps = policy.run_with_fallback("a", make_lock_steps("raise").is_held(), bool, invalidations=2)
        next(steps)
        with pytest.raises(StopIteration):
            steps.throw(POOL_TIMEOUT)
    assert dropped_invalidations() == before + 6
    (message,) = (one.getMessage() for one in caplog.records if one.name == dropped.__name__)
    assert "pool_size_max" in message
