"""Sources of time and randomness."""

import subprocess
import sys
from unittest import mock

from pycluster.runtime import clock

PRINT_AROUND_FORK = """
import os
from pycluster.runtime import clock

def print_values():
    print(clock.new_token(), clock.new_node_id(), clock.new_secret(), clock.new_rng().random(), flush=True)

print_values()
if os.fork():
    os.wait()
print_values()
"""


def test_random_values_are_unique_across_calls_and_forks() -> None:
    # A new interpreter forks, because the test process has threads.
    values = subprocess.check_output([sys.executable, "-c", PRINT_AROUND_FORK], text=True).split()
    assert len(set(values)) == len(values) == 12


def test_token_is_never_a_decimal_integer() -> None:
    with mock.patch("os.urandom", return_value=bytes.fromhex("1234567890123456")):
        assert clock.new_token() == "a234567890123456"


def test_clocks_are_positive_and_non_decreasing() -> None:
    for read in (clock.monotonic_ms, clock.monotonic_us, clock.boottime_ms, clock.unix_ms):
        assert 0 < read() <= read()
