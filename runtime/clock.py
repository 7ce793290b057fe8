"""Clocks and system randomness.

Logic elsewhere takes ``now_ms`` or a ``random.Random`` as an argument, so that tests can control both.
"""

import os
import time
from typing import Final
lazy import random


def monotonic_ms() -> int:
    """Return milliseconds on CLOCK_MONOTONIC, which all processes of a host share and which cannot be set."""
    return time.monotonic_ns() // 1_000_000


monotonic_ns: Final = time.monotonic_ns
"""Nanoseconds on CLOCK_MONOTONIC. A direct alias, to avoid call overhead on hot paths."""


def monotonic_us() -> int:
    """Return microseconds on CLOCK_MONOTONIC, for measuring durations."""
    return time.monotonic_ns() // 1_000


def boottime_ms() -> int:
    """Return milliseconds on CLOCK_BOOTTIME, which includes system suspend, for deadlines that other hosts
    rely on.
    """
    return time.clock_gettime_ns(time.CLOCK_BOOTTIME) // 1_000_000


def unix_ms() -> int:
    """Return Unix time in milliseconds, for display and files. Never use it to measure a duration."""
    return time.time_ns() // 1_000_000


def new_rng() -> random.Random:
    """Return a generator seeded by the OS, for jitter and sampling. Not cryptographically secure."""
    return random.Random()


def new_token() -> str:
    """Return 16 random hex digits. Fork-safe.

    At least one is a letter, because Django's ``clear()`` would mistake a stored token for a cached integer.
    """
    token = os.urandom(8).hex()
    return f"a{token[1:]}" if token.isdigit() else token


def new_node_id() -> str:
    """Return 40 random hex digits, Redis Cluster's ID format, for a node, incarnation, shard or cluster."""
    return os.urandom(20).hex()


def new_secret() -> str:
    """Generate a cluster secret: 64 random hex digits."""
    return os.urandom(32).hex()
