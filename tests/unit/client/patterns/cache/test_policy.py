"""The policy that decides when a cached value is refreshed."""

import datetime
import math
import random
from typing import Any

import pytest

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.policy import Policy
from pycluster.client.patterns.values.envelope import Entry


def entry(*, cost_ms: float) -> Entry:
    """Return an entry that is fresh until 100,000 ms."""
    return Entry(b"", 0, 0, fresh_until_ms=100_000, cost_us=round(cost_ms * 1_000), tags=b"")


@pytest.mark.parametrize("remaining_ms", [50, 200, 1_000])
def test_early_refresh_probability_follows_xfetch(remaining_ms: int) -> None:
    policy, rng, value = Policy.of(100, early=2), random.Random(7), entry(cost_ms=100)
    count = 20_000
    early = sum(policy.wants_refresh(value, 100_000 - remaining_ms, rng.random()) for _ in range(count))
    # XFetch: the refresh lead time is exponentially distributed, with mean beta times the load time.
    assert early / count == pytest.approx(math.exp(-remaining_ms / 200), abs=0.01)


def test_early_refresh_is_skipped_when_disabled_or_far_from_expiry() -> None:
    assert not Policy.of(100).wants_refresh(entry(cost_ms=10), 99_000, 1 - 2**-53)
    assert not Policy.of(100, early=0).wants_refresh(entry(cost_ms=9_999), 99_999, 1 - 2**-53)


def test_refresh_starts_at_the_refresh_ahead_window() -> None:
    policy = Policy.of(100, early=0, refresh_ahead=5)
    assert [policy.wants_refresh(entry(cost_ms=1), now, 0.0) for now in (94_999, 95_000, 100_001)] == [
        False,
        True,
        True,
    ]


def test_durations_accept_timedelta() -> None:
    assert Policy.of(datetime.timedelta(minutes=1), stale=0.5) == Policy.of(60, stale=0.5)


def test_absent_errors_option_accepts_a_class_or_a_collection() -> None:
    for given in (KeyError, [KeyError], (KeyError,), {KeyError}):
        assert Policy.of(1, absent_errors=given).absent_errors == (KeyError,)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"ttl": 0}, "ttl must be more than 0, got 0 s"),
        ({"ttl": -1}, "ttl must be .*, got -1 s"),
        ({"ttl": 1e12}, "ttl must be less than 100000000000 s, got .* s"),
        ({"ttl": float("nan")}, "ttl must be .*, got nan s"),
        ({"ttl": "60"}, "ttl must be a number of seconds or a timedelta, got str"),
        ({"ttl": True}, "ttl must be .*, got bool"),
        ({"ttl": print}, r"@cache.cached\(ttl=60\)"),
        ({"ttl": 1, "stale": -1}, "stale must be 0 or more, got -1 s"),
        ({"ttl": 1, "refresh_ahead": 1}, "shorter than ttl"),
        ({"ttl": 1, "early": math.inf}, "early must be .*, got inf"),
        ({"ttl": 1, "absent_errors": "KeyError"}, "absent_errors .* exception classes, got 'KeyError'"),
        ({"ttl": 1, "absent_errors": (KeyError, int)}, "absent_errors .* got <class 'int'>"),
        ({"ttl": 1, "load_timeout": 0}, "load_timeout must be .*, got 0 s"),
    ],
)
def test_invalid_policy_settings_are_rejected(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError, match=message):
        Policy.of(**settings)
