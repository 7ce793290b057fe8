"""Lock behaviour during a cluster outage. These tests need no server."""

import random
from typing import Any

import pytest

from pycluster.client.address import Address
from pycluster.client.connections.gevent_support import ThreadEvent
from pycluster.client.errors import ClusterError, ConnectionFailedError
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.locks.locking import FOREVER_MS, Held, LockSteps
from pycluster.client.patterns.steps.outages import InOutage, OutagePolicy
from pycluster.client.patterns.steps.waiters import Waiters
from pycluster.client.routing.circuit_breaker import NORMAL_BUDGET, PROBE_BUDGET, CircuitBreaker
from pycluster.client.routing.router import Router

REFUSED = ConnectionFailedError(Address("a", 1), "refused")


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
