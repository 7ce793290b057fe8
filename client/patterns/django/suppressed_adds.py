"""Remembers each ``add`` that returned True during an outage, because its caller never held that lock.

The ``delete`` that follows is never queued, and within the TTL of the ``add`` it is not even sent. A key is
forgotten when this process reads or writes a value under it.
"""

import math
from collections.abc import Iterable
from typing import Final

from pycluster.client.patterns.drivers.dropped import record_dropped
from pycluster.client.patterns.steps.steps import Steps
from pycluster.runtime import clock

KEYS_MAX: Final = 10_000
"""Above this number of keys, the oldest tenth is forgotten."""
CALLS_PER_KEY_MAX: Final = 256

type Name = tuple[str, str]
"""The name of a client configuration, and a full key."""

SUPPRESSED_ADDS: Final[dict[Name, list[float]]] = {}
"""When the TTL ends of each call that no ``delete`` has matched yet, in ascending order."""


def record_suppressed_add(name: Name, ttl_ms: int | None) -> None:
    """Remember an ``add`` that returned True without storing its value."""
    if ttl_ms == 0:  # it would have stored nothing in any case
        return
    until_ms = math.inf if ttl_ms is None else clock.monotonic_ms() + ttl_ms
    SUPPRESSED_ADDS[name] = sorted([*SUPPRESSED_ADDS.pop(name, ()), until_ms])[-CALLS_PER_KEY_MAX:]
    if len(SUPPRESSED_ADDS) > KEYS_MAX:
        forget_adds(list(SUPPRESSED_ADDS)[: KEYS_MAX // 10])


def drops_deletion(name: Name, *, even_if_expired: bool = False, is_write: bool = False) -> bool:
    """Return whether a deletion follows a suppressed ``add``, and if so count it as dropped.

    Args:
        name: The key.
        even_if_expired: Whether an ``add`` counts after its TTL.
        is_write: Whether the deletion stands for a failed write. The lock's ``delete`` is then still to come.
    """
    calls = SUPPRESSED_ADDS.get(name, [])
    if not any(even_if_expired or until_ms > clock.monotonic_ms() for until_ms in calls[-1:]):
        return False
    if not is_write:
        del calls[-1:]
        if not calls:
            forget_adds([name])
    record_dropped(1, "it follows an `add` that stored nothing, and may release another caller's lock")
    return True


def forget_adds(names: Iterable[Name]) -> None:
    """Forget the calls for these keys."""
    for name in names:
        SUPPRESSED_ADDS.pop(name, None)


def forget_after[R](steps: Steps[R], names: Iterable[Name], is_conditional: bool) -> Steps[R]:
    """Run a write or deletion, and forget its keys if it succeeds."""
    result = yield from steps
    if result or not is_conditional:
        forget_adds(names)
    return result
