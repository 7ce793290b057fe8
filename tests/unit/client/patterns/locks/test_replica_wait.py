"""A lock with `outage="allow"` does not mistake the wait for a lost replica for an outage."""

import random
from typing import Any

import pytest

from pycluster.client.address import Address
from pycluster.client.connections.gevent_support import ThreadEvent
from pycluster.client.errors import ConnectionFailedError
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.locks.locking import LockSteps
from pycluster.client.patterns.steps.outages import OutagePolicy
from pycluster.client.patterns.steps.waiters import Waiters
from pycluster.client.routing.circuit_breaker import CircuitBreaker
from pycluster.client.routing.router import Router
from pycluster.client.routing.slot_cache import Shard, SlotRange


def test_wait_for_a_lost_replica_is_no_outage_until_failures_span_the_timeout() -> None:
    now_ms, router = 0, Router((), ClientOptions(timeout_s=5), random.Random(1))
    router.slots.replace([SlotRange(0, 16_383, Shard(Address("a", 1), (Address("b", 1),)))])
    breaker = CircuitBreaker(router, lambda: now_ms)
    lock = LockSteps("a", 10, 0, 1, Waiters(ThreadEvent), OutagePolicy(breaker, "allow"))
    breaker.trip("a")  # another request shared its connection with a waiting renewal
    steps: Any = lock.acquire()
    assert next(steps).hurry is None
    with pytest.raises(StopIteration) as acquired:
        steps.send([1, b"7", None])
    assert (acquired.value.value.token, breaker.is_open) == (7, False)
    for now_ms in (0, 5_000):  # noqa: B007 - the breaker's clock reads it
        steps = lock.acquire()
        assert next(steps).hurry is None
        with pytest.raises(StopIteration) as allowed:
            steps.throw(ConnectionFailedError(Address("a", 1), "refused"))
        assert allowed.value.value.token == 0
    steps = lock.acquire()
    assert next(steps).hurry == breaker.probe_budget
