"""Remembers the ``add`` calls that returned True during an outage.

Programs use ``add`` and ``delete`` as a lock. Such a caller never held its lock, so a replay of its
``delete`` would release the lock of another process.
"""

from typing import Final

from pycluster.client.patterns.steps.steps import Steps
from pycluster.runtime import clock

KEYS_MAX: Final = 10_000
"""Above this number of keys, the oldest tenth is forgotten."""
CALLS_PER_KEY_MAX: Final = 256

type Name = tuple[str, str]
"""The name of a client configuration, and a full key."""

SUPPRESSED_ADDS: Final[dict[Name, list[float]]] = {}
"""The time at which the value of each call would expire. Its operations are atomic, and need no lock."""


def record_add(name: Name, ttl_ms: int | None) -> None:
    """Remember a suppressed ``add``."""
    expiries = SUPPRESSED_ADDS.pop(name, [])
    expiries.append(float("inf") if ttl_ms is None else clock.monotonic_ms() + ttl_ms)
    del expiries[:-CALLS_PER_KEY_MAX]
    SUPPRESSED_ADDS[name] = expiries
    if len(SUPPRESSED_ADDS) > KEYS_MAX:
        for oldest in list(SUPPRESSED_ADDS)[: KEYS_MAX // 10]:
            SUPPRESSED_ADDS.pop(oldest, None)


def take_add(name: Name) -> bool:
    """Return whether a suppressed ``delete`` follows a suppressed ``add``. Each ``add`` matches once."""
    try:
        return SUPPRESSED_ADDS[name].pop() > clock.monotonic_ms()
    except LookupError:
        return False


def forget_adds_after[R](steps: Steps[R], name: Name) -> Steps[R]:
    """Run a write. If it succeeds, a later ``delete`` no longer belongs to a suppressed ``add``."""
    result = yield from steps
    SUPPRESSED_ADDS.pop(name, None)
    return result
