"""A lock with `outage="allow"` does not mistake the wait for a lost replica for an outage."""

import random
from typing import Any

import pytest

from pycluster.client.address import Address
from pycluster.client.connections.gevent_support import ThreadEvent
from pycluster.client.errors import ConnectionFailedError, ResponseError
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


@pytest.mark.parametrize(
    ("support_reply", "may_await"),
    [("ERR 'once' is not supported at a Redis port", True), ("ERR unknown command 'ONCE'", False)],
    ids=["redis-port", "valkey"],
)
def test_redis_port_may_await_a_replica_that_it_hides(support_reply: str, may_await: bool) -> None:
    router = Router((), ClientOptions(), random.Random(1))
    breaker = CircuitBreaker(router)
    assert breaker.may_await_replica("a"), "the topology is still unknown"
    router.slots.replace_with_standalone(Address("a", 1))
    router.options.tokens.handle_support_reply(ResponseError(support_reply))
    assert breaker.may_await_replica("a") == may_await
