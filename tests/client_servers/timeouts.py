"""Fixtures that keep the client's short built-in timeouts from expiring on a loaded machine."""

from collections.abc import Callable

import pytest
from client_servers.shells import CONNECT_TIMEOUT_S, TIMEOUT_S

from pycluster.client import ClientOptions
from pycluster.client.patterns.cache.loading import load_locks
from pycluster.client.patterns.drivers import async_driver
from pycluster.client.routing import circuit_breaker
from pycluster.client.routing.circuit_breaker import NORMAL_BUDGET, RetryBudget

LONG_BUDGET = RetryBudget(20_000, NORMAL_BUDGET.retries_max)


@pytest.fixture(autouse=True)
def long_default_timeouts(monkeypatch: pytest.MonkeyPatch) -> None:
    """Raise the default timeouts, and the limit after which a pattern treats a slow reply as an outage."""
    defaults = ClientOptions.__init__.__kwdefaults__
    assert defaults is not None
    monkeypatch.setitem(defaults, "timeout_s", TIMEOUT_S)
    monkeypatch.setitem(defaults, "connect_timeout_s", CONNECT_TIMEOUT_S)
    monkeypatch.setattr(circuit_breaker, "NORMAL_BUDGET", LONG_BUDGET)
    monkeypatch.setattr(async_driver, "CLEANUP_RETRY_BUDGET", LONG_BUDGET)


@pytest.fixture
def restore_outage_budget(monkeypatch: pytest.MonkeyPatch) -> Callable[[], None]:
    """A function that restores the patterns' real limit. Call it just before causing an outage."""
    return lambda: monkeypatch.setattr(circuit_breaker, "NORMAL_BUDGET", NORMAL_BUDGET)


@pytest.fixture
def long_holder_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    """Keep waiters from taking over a load whose process is merely descheduled."""
    monkeypatch.setattr(load_locks, "HOLDER_TIMEOUT_MS", 30_000)
