"""During an outage, one caller probes for recovery while all other callers fail fast."""

import random

import pytest

from pycluster.client.address import Address
from pycluster.client.errors import (
    FREE_CONNECTION,
    ConnectionFailedError,
    DeadlineExceededError,
    LoadingError,
    NoNodeReachableError,
    TlsError,
    UsageError,
    WrongTypeError,
)
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.steps.outages import record_failure
from pycluster.client.routing.circuit_breaker import (
    COOLDOWN_MS_MAX,
    COOLDOWN_MS_MIN,
    CircuitBreaker,
    Probe,
    is_outage,
    tolerate_startup_outage,
)
from pycluster.client.routing.router import Router
from pycluster.client.routing.slot_cache import Shard, SlotRange

ONE, TWO = Address("one", 1), Address("two", 2)
LOW, HIGH = "bar", "foo"  # slots 5061 and 12182


class Played:
    """A circuit breaker for a two-node cluster, with a fake clock."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.router = Router((ONE,), ClientOptions(), random.Random(1))
        self.router.slots.replace([SlotRange(0, 8_191, Shard(ONE)), SlotRange(8_192, 16_383, Shard(TWO))])
        self.breaker = CircuitBreaker(self.router, lambda: self.now_ms)


def test_pool_timeout_does_not_open_the_breaker() -> None:
    breaker = Played().breaker
    record_failure(breaker, LOW, DeadlineExceededError(FREE_CONNECTION, ONE, maybe_executed=False))
    assert not breaker.is_open
    record_failure(breaker, LOW, DeadlineExceededError("the reply", ONE, maybe_executed=True))
    assert breaker.is_open


def test_open_breaker_allows_one_probe_at_a_time() -> None:
    played = Played()
    breaker = played.breaker
    assert breaker.check(LOW) is True
    assert (breaker.trip(LOW), breaker.trip(LOW), breaker.is_open) == (True, False, True)
    assert (breaker.check(LOW), breaker.check(HIGH)) == (False, True)  # another node
    played.now_ms += COOLDOWN_MS_MIN
    look = breaker.check(LOW)
    assert isinstance(look, Probe)
    assert breaker.check(LOW) is False
    breaker.record_probe(look, succeeded=True)
    assert (breaker.check(LOW), breaker.is_open) == (True, False)


@pytest.mark.parametrize(
    ("probe_ms", "cooldown_ms"), [(1, COOLDOWN_MS_MIN), (300, 3_000), (5_000, COOLDOWN_MS_MAX)]
)
def test_cooldown_grows_with_the_duration_of_the_failed_probe(probe_ms: int, cooldown_ms: int) -> None:
    played = Played()
    played.breaker.trip(LOW)
    played.now_ms += COOLDOWN_MS_MIN
    look = played.breaker.check(LOW)
    assert isinstance(look, Probe)
    played.now_ms += probe_ms
    played.breaker.record_probe(look, succeeded=False)
    played.now_ms += cooldown_ms - 1
    assert played.breaker.check(LOW) is False
    played.now_ms += 1
    assert isinstance(played.breaker.check(LOW), Probe)


def test_breaker_opens_for_all_keys_if_the_slot_map_refresh_failed() -> None:
    played = Played()
    played.router.refresh.finish(succeeded=False, now_ms=0)
    played.breaker.trip(LOW)
    assert played.breaker.check(HIGH) is False


def test_second_failed_node_opens_the_breaker_for_all_keys_until_a_probe() -> None:
    played = Played()
    breaker = played.breaker
    breaker.trip(LOW)
    breaker.trip(HIGH)
    assert (breaker.check(LOW), breaker.check(HIGH)) == (False, False)
    played.now_ms += COOLDOWN_MS_MIN
    look = breaker.check(HIGH)
    assert look == Probe(None, played.now_ms)
    assert isinstance(look, Probe)
    breaker.record_probe(look, succeeded=True)
    assert breaker.check(HIGH) is True
    breaker.trip(HIGH)  # both nodes are down, but the cluster is known to be reachable
    assert breaker.check(HIGH) is False
    assert isinstance(breaker.check(LOW), Probe)


def test_only_transient_errors_count_as_an_outage() -> None:
    refused = ConnectionFailedError(ONE, "refused")
    assert all(map(is_outage, (refused, LoadingError("LOADING"), NoNodeReachableError([]))))
    assert not any(map(is_outage, (WrongTypeError("WRONGTYPE"), UsageError(), ValueError())))
    tolerate_startup_outage(NoNodeReachableError([(ONE, refused)]))
    with pytest.raises(NoNodeReachableError):
        tolerate_startup_outage(NoNodeReachableError([(ONE, refused), (TWO, TlsError(TWO, "another name"))]))
