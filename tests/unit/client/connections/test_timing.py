"""The time limits of DNS lookups and probes, with a fake clock."""

import random
import socket
from types import SimpleNamespace
from typing import Any

import pytest

from pycluster.client import Address, ClientOptions
from pycluster.client.connect_timing import ConnectLatency
from pycluster.client.connections import dialing
from pycluster.client.routing.circuit_breaker import CircuitBreaker, Probe
from pycluster.client.routing.router import Router

SEED, NODE = Address("cache.test", 1), Address("node.test", 1)


@pytest.fixture
def clock(monkeypatch: pytest.MonkeyPatch) -> Any:
    fake: Any = SimpleNamespace(now_ms=0, monotonic_ms=lambda: fake.now_ms)
    monkeypatch.setattr(dialing, "clock", fake)
    return fake


@pytest.fixture
def router() -> Router:
    return Router((SEED,), ClientOptions(), random.Random(1))


@pytest.mark.parametrize(("delay_ms", "is_cached"), [(1, False), (5_000, True)])
def test_only_slow_lookups_are_cached(
    clock: Any, monkeypatch: pytest.MonkeyPatch, delay_ms: int, is_cached: bool
) -> None:
    def getaddrinfo(*_: Any, **__: Any) -> Any:
        clock.now_ms += delay_ms
        return [clock.now_ms]

    monkeypatch.setattr(
        dialing, "socket", SimpleNamespace(getaddrinfo=getaddrinfo, SOCK_STREAM=socket.SOCK_STREAM)
    )
    monkeypatch.setattr(dialing, "_slow_lookups", {})
    first = dialing.resolve(SEED, ConnectLatency())
    assert (dialing.resolve(SEED, ConnectLatency()) == first) == is_cached
    clock.now_ms += dialing.SLOW_LOOKUP_TTL_MS
    assert dialing.resolve(SEED, ConnectLatency()) != first


def test_budgets_grow_with_the_measured_latency(router: Router) -> None:
    breaker = CircuitBreaker(router)
    for router.options.latency.setup_ms, limits in ((5, (1_000, 500)), (900, (1_800, 3_600))):
        assert (breaker.budget.limit_ms, breaker.probe_budget.limit_ms) == limits


def test_every_third_probe_is_longer(router: Router) -> None:
    breaker = CircuitBreaker(router)
    for limit_ms in (500, 500, 1_000, 500):
        assert breaker.probe_budget.limit_ms == limit_ms
        breaker.record_probe(Probe(None, 0), succeeded=False)


def test_failed_refreshes_alternate_between_known_nodes_and_seeds(router: Router) -> None:
    for first in (NODE, SEED, NODE, SEED):
        assert router.refresh.candidates([NODE], [SEED], router.rng)[0] == first
        router.refresh.finish(succeeded=False, now_ms=0)


def test_breaker_closes_once_the_failed_node_is_replaced(router: Router) -> None:
    breaker = CircuitBreaker(router)
    router.slots.replace_with_standalone(NODE)
    breaker.trip("k")
    router.slots.replace_with_standalone(SEED)
    assert (breaker.check("k"), breaker.is_open) == (True, False)
