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


@pytest.mark.parametrize("left_ms", [50, 200, 1_000])
def test_the_longer_loading_takes_the_earlier_it_begins(left_ms: int) -> None:
    policy, rng, value = Policy.of(100, early=2), random.Random(7), entry(cost_ms=100)
    count = 20_000
    early = sum(policy.wants_refresh(value, 100_000 - left_ms, rng.random()) for _ in range(count))
    # XFetch: the refresh lead time is exponentially distributed, with mean beta times the load time.
    assert early / count == pytest.approx(math.exp(-left_ms / 200), abs=0.01)


def test_far_from_its_end_or_without_eagerness_a_value_is_left_alone() -> None:
    assert not Policy.of(100).wants_refresh(entry(cost_ms=10), 99_000, 1 - 2**-53)
    assert not Policy.of(100, early=0).wants_refresh(entry(cost_ms=9_999), 99_999, 1 - 2**-53)


def test_a_stale_value_and_one_close_to_its_end_are_loaded_again() -> None:
    policy = Policy.of(100, early=0, refresh_ahead=5)
    assert [policy.wants_refresh(entry(cost_ms=1), now, 0.0) for now in (94_999, 95_000, 100_001)] == [
        False,
        True,
        True,
    ]


def test_times_may_be_timedeltas() -> None:
    assert Policy.of(datetime.timedelta(minutes=1), stale=0.5) == Policy.of(60, stale=0.5)


def test_absent_errors_are_one_class_or_several() -> None:
    for given in (KeyError, [KeyError], (KeyError,), {KeyError}):
        assert Policy.of(1, absent_errors=given).absent_errors == (KeyError,)


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"ttl": 0}, "ttl is 0 s, and has to be more than 0"),
        ({"ttl": -1}, "ttl is -1 s"),
        ({"ttl": 1e12}, "ttl is .* s, and has to be less than 100000000000"),
        ({"ttl": float("nan")}, "ttl is nan s"),
        ({"ttl": "60"}, "ttl is str; give seconds or a timedelta"),
        ({"ttl": True}, "ttl is bool"),
        ({"ttl": print}, r"@cache.cached\(ttl=60\)"),
        ({"ttl": 1, "stale": -1}, "stale is -1 s, and has to be 0 or more"),
        ({"ttl": 1, "refresh_ahead": 1}, "shorter than ttl"),
        ({"ttl": 1, "early": math.inf}, "early is inf"),
        ({"ttl": 1, "absent_errors": "KeyError"}, "absent_errors has 'KeyError', and can have only classes"),
        ({"ttl": 1, "absent_errors": (KeyError, int)}, "absent_errors has <class 'int'>"),
        ({"ttl": 1, "load_timeout": 0}, "load_timeout is 0 s"),
    ],
)
def test_settings_that_make_no_sense_are_refused(settings: dict[str, Any], message: str) -> None:
    with pytest.raises(UsageError, match=message):
        Policy.of(**settings)
