"""Sources of time and randomness."""

import multiprocessing
from collections.abc import Callable
from typing import Any
from unittest import mock

import pytest

from pycluster.runtime import clock


@pytest.mark.parametrize(
    "make",
    [
        clock.new_token,
        clock.new_node_id,
        clock.new_secret,
        lambda: clock.new_rng().random(),
    ],
)
def test_random_values_are_unique_across_calls_and_forks(make: Callable[[], Any]) -> None:
    with multiprocessing.get_context("fork").Pool(2, maxtasksperchild=1) as pool:
        forked = pool.map(_call, [make.__name__] * 4, chunksize=1) if make.__name__ != "<lambda>" else []
    values = [make() for _ in range(4)] + forked
    assert len(set(values)) == len(values)


def _call(name: str) -> Any:
    return getattr(clock, name)()


def test_token_is_never_a_decimal_integer() -> None:
    with mock.patch("os.urandom", return_value=bytes.fromhex("1234567890123456")):
        assert clock.new_token() == "a234567890123456"


def test_clocks_are_positive_and_non_decreasing() -> None:
    for read in (clock.monotonic_ms, clock.monotonic_us, clock.boottime_ms, clock.unix_ms):
        assert 0 < read() <= read()
