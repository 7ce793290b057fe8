"""During an outage, one caller probes for recovery while all other callers fail fast."""

import random

import pytest

from pycluster.client.address import Address
from pycluster.client.errors import (
    FREE_CONNECTION,
    ConnectionFailedError,
    ConnectionLostError,
    DeadlineExceededError,
    LoadingError,
    NoNodeReachableError,
    TlsError,
    TooManyRedirectsError,
    UsageError,
    WrongTypeError,
    error_from_reply,
)
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.steps.outages import record_failure
from pycluster.client.routing.circuit_breaker import (
    COOLDOWN_MS_MAX,
    COOLDOWN_MS_MIN,
    CircuitBreaker,
    Probe,
)
from pycluster.client.routing.outages import Verdict, assess_failure, tolerate_startup_outage
from pycluster.client.routing.redirects import error_after_ambiguous_write
from pycluster.client.routing.router import Router
from pycluster.client.routing.slot_cache import Shard, SlotRange

ONE, TWO = Address("one", 1), Address("two", 2)
LOW, HIGH = "bar", "foo"  # slots 5061 and 12182


class BreakerHarness:
    """A circuit breaker for a two-node cluster, with a fake clock."""

    def __init__(self) -> None:
        self.now_ms = 0
        self.router = Router((ONE,), ClientOptions(), random.Random(1))
        self.router.slots.replace([SlotRange(0, 8_191, Shard(ONE)), SlotRange(8_192, 16_383, Shard(TWO))])
        self.breaker = CircuitBreaker(self.router, lambda: self.now_ms)


def test_pool_timeout_does_not_open_the_breaker() -> None:
    breaker = BreakerHarness().breaker
    record_failure(breaker, LOW, DeadlineExceededError(FREE_CONNECTION, ONE, maybe_executed=False))
    assert not breaker.is_open
    record_failure(breaker, LOW, DeadlineExceededError("the reply", ONE, maybe_executed=True))
    assert breaker.is_open


def test_open_breaker_allows_one_probe_at_a_time() -> None:
    harness = BreakerHarness()
    breaker = harness.breaker
    assert breaker.check(LOW) is True
    assert (breaker.trip(LOW), breaker.trip(LOW), breaker.is_open) == (True, False, True)
    assert (breaker.check(LOW), breaker.check(HIGH)) == (False, True)  # another node
    harness.now_ms += COOLDOWN_MS_MIN
    probe = breaker.check(LOW)
    assert isinstance(probe, Probe)
    assert breaker.check(LOW) is False
    breaker.record_probe(probe, succeeded=True)
    assert (breaker.check(LOW), breaker.is_open) == (True, False)


@pytest.mark.parametrize(
    ("probe_ms", "cooldown_ms"), [(1, COOLDOWN_MS_MIN), (300, 3_000), (5_000, COOLDOWN_MS_MAX)]
)
def test_cooldown_grows_with_the_duration_of_the_failed_probe(probe_ms: int, cooldown_ms: int) -> None:
    harness = BreakerHarness()
    harness.breaker.trip(LOW)
    harness.now_ms += COOLDOWN_MS_MIN
    probe = harness.breaker.check(LOW)
    assert isinstance(probe, Probe)
    harness.now_ms += probe_ms
    harness.breaker.record_probe(probe, succeeded=False)
    harness.now_ms += cooldown_ms - 1
    assert harness.breaker.check(LOW) is False
    harness.now_ms += 1
    assert isinstance(harness.breaker.check(LOW), Probe)


def test_breaker_opens_for_all_keys_if_the_slot_map_refresh_failed() -> None:
    harness = BreakerHarness()
    harness.router.refresh.finish(succeeded=False, now_ms=0)
    harness.breaker.trip(LOW)
    assert harness.breaker.check(HIGH) is False


def test_second_node_failure_opens_the_breaker_for_all_keys() -> None:
    harness = BreakerHarness()
    breaker = harness.breaker
    breaker.trip(LOW)
    breaker.trip(HIGH)
    assert (breaker.check(LOW), breaker.check(HIGH)) == (False, False)
    harness.now_ms += COOLDOWN_MS_MIN
    probe = breaker.check(HIGH)
    assert probe == Probe(None, harness.now_ms)
    assert isinstance(probe, Probe)
    breaker.record_probe(probe, succeeded=True)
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


@pytest.mark.parametrize(
    "reply", ["MOVED 10070 127.0.0.1:7003", "ASK 10070 127.0.0.1:7003", "TRYAGAIN later"]
)
def test_redirect_that_arrives_after_the_timeout_is_an_outage(reply: str) -> None:
    assert is_outage(error_from_reply(reply))


def test_nodes_that_redirect_to_each_other_are_an_outage() -> None:
    assert is_outage(TooManyRedirectsError(10070, ("127.0.0.1:7000", "127.0.0.1:7003")))


@pytest.mark.parametrize("code", ["OOM", "MISCONF", "NOREPLICAS", "NOACK", "READONLY"])
def test_refused_write_is_an_outage_that_leaves_the_breaker_closed(
    code: str, caplog: pytest.LogCaptureFixture
) -> None:
    harness, error = BreakerHarness(), error_from_reply(f"{code} refused")
    assert is_outage(error)
    for _ in range(3):
        record_failure(harness.breaker, LOW, error)
    assert not harness.breaker.is_open
    assert [code in record.getMessage() for record in caplog.records] == [True]


def test_incomplete_search_index_does_not_open_the_breaker() -> None:
    breaker = BreakerHarness().breaker
    record_failure(breaker, LOW, error_from_reply("LOADING The search index is being built: 3 % done"))
    assert not breaker.is_open


def test_node_that_is_busy_with_a_script_opens_the_breaker() -> None:
    breaker = BreakerHarness().breaker
    record_failure(breaker, LOW, error_from_reply("BUSYKEY Target key name already exists."))
    assert not breaker.is_open
    record_failure(breaker, LOW, error_from_reply("BUSY Valkey is busy running a script."))
    assert breaker.check(LOW) is False


def is_outage(error: Exception) -> bool:
    return assess_failure(error).falls_back


@pytest.mark.parametrize("is_admission", [False, True])
def test_local_timeout_opens_no_breaker_and_admits_nobody(is_admission: bool) -> None:
    pool = DeadlineExceededError(FREE_CONNECTION, ONE, maybe_executed=False)
    stalled = DeadlineExceededError("the reply", ONE, maybe_executed=True, is_local=True)
    lost = error_after_ambiguous_write(ConnectionLostError(ONE, "closed by the server"), pool)
    silent = DeadlineExceededError("the reply", ONE, maybe_executed=True)
    assert [assess_failure(error, is_admission=is_admission) for error in (pool, stalled, lost, silent)] == [
        *[Verdict(opens_breaker=False, falls_back=not is_admission)] * 3,
        Verdict(opens_breaker=True, falls_back=True),
    ]
    assert "pool_size_max" in str(pool)
