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
from pycluster.client.patterns.drivers import dropped
from pycluster.client.patterns.locks.locking import FOREVER_MS, Held, LockSteps
from pycluster.client.patterns.steps import waiters
from pycluster.client.patterns.steps.outages import InOutage, OutagePolicy
from pycluster.client.patterns.steps.steps import WaitForEvent, blocking_request, read_request
from pycluster.client.patterns.steps.waiters import Waiters
from pycluster.client.routing.circuit_breaker import NORMAL_BUDGET, PROBE_BUDGET, CircuitBreaker
from pycluster.client.routing.router import Router
from pycluster.runtime import clock

REFUSED = ConnectionFailedError(Address("a", 1), "refused")
SILENCE = DeadlineExceededError("the reply", Address("a", 1), maybe_executed=True)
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


class Queue:
    """The callers of one lock, with a simulated clock. Each caller is a generator that has started."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now_ms = 0
        monkeypatch.setattr(clock, "monotonic_ms", lambda: self.now_ms)
        router = Router((), ClientOptions(), random.Random(1))
        router.slots.replace_with_standalone(Address("a", 1))
        self.breaker = CircuitBreaker(router)
        self.waiters = Waiters(ThreadEvent, ClientOptions(timeout_s=5), monotonic_ms=clock.monotonic_ms)

    def join(self, outage: InOutage = "raise", wait_s: float = 60) -> tuple[Any, Any]:
        """Return a new caller and its first step."""
        steps = LockSteps("a", 10, wait_s, 1, self.waiters, OutagePolicy(self.breaker, outage)).acquire()
        return steps, next(steps)


@pytest.fixture
def queue(monkeypatch: pytest.MonkeyPatch) -> Queue:
    return Queue(monkeypatch)


@pytest.mark.parametrize("outage", ["allow", "raise"])
def test_queued_callers_stop_waiting_when_the_first_caller_finds_an_outage(
    queue: Queue, outage: InOutage
) -> None:
    (first, _), *queued = (queue.join(outage) for _ in range(4))
    with pytest.raises((StopIteration, ConnectionFailedError)):
        first.throw(REFUSED)
    for steps, wait in queued:
        assert wait.event.is_set()
        with pytest.raises(ConnectionFailedError if outage == "raise" else StopIteration):
            steps.send(True)


def test_queued_caller_neither_skips_a_head_with_a_hung_node_nor_waits_for_its_cleanup(queue: Queue) -> None:
    (first, _), (second, _) = queue.join(), queue.join()
    queue.now_ms = 5_900
    assert isinstance(second.send(False), WaitForEvent)
    assert first.throw(SILENCE).cleanup
    with pytest.raises(DeadlineExceededError) as caught:
        second.send(True)
    assert not caught.value.is_local


def test_caller_that_arrives_during_an_outage_waits_for_the_rest_of_its_timeout(queue: Queue) -> None:
    first, _ = queue.join()
    queue.now_ms = 3_000
    late, _ = queue.join()
    queue.now_ms = 5_000
    first.throw(SILENCE)
    assert late.send(True).hurry.limit_ms == 3_000
    assert late.send(None).request.args[0].startswith("EVAL")


def test_fail_fast_caller_does_not_queue_behind_a_caller_that_waits_for_a_failover(queue: Queue) -> None:
    callers = queue.join("raise"), queue.join("allow")
    assert [step.hurry for _, step in callers] == [None, NORMAL_BUDGET]


def test_caller_whose_wait_ends_in_the_queue_reads_before_it_writes(queue: Queue) -> None:
    _first, (second, _) = queue.join(), queue.join(wait_s=1)
    queue.now_ms = 1_000
    assert second.send(False).request.args[0] == "GET"


@pytest.mark.parametrize("is_fail_fast", [False, True])
def test_failed_poll_is_an_outage_only_for_a_fail_fast_caller(
    queue: Queue, monkeypatch: pytest.MonkeyPatch, is_fail_fast: bool
) -> None:
    monkeypatch.setattr(waiters, "BLOCKED_MAX", 0)
    blocking, probe = blocking_request("BLPOP", "k", 1, key="k", block_ms=1_000), read_request("GET", "k")
    steps: Any = queue.waiters.wait_for_change(blocking, probe, is_fail_fast=is_fail_fast)
    next(steps)
    assert steps.send(None).requests == [probe]
    if is_fail_fast:
        with pytest.raises(DeadlineExceededError):
            steps.send([SILENCE])
    else:
        own_read = steps.send([SILENCE])
        assert (own_read.request, own_read.hurry) == (probe, None)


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
    before = dropped_invalidations()
    for _ in range(3):
        dropped.record_dropped(2, POOL_TIMEOUT)
    assert dropped_invalidations() == before + 6
    (message,) = (one.getMessage() for one in caplog.records if one.name == dropped.__name__)
    assert "pool_size_max" in message
