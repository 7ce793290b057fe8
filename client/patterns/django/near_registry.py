"""The near caches of all Django backends in this process, from which every write evicts its keys."""

from collections.abc import Collection
from typing import Any, Final

NEAR_CACHES: Final[dict[tuple[object, ...], Any]] = {}
"""Each ``SharedNearCache``, whose module is loaded only if a backend has the option."""


def drop_copies(keys: Collection[str]) -> None:
    """Evict keys after a write, whatever its outcome. Any alias in ``CACHES`` may hold copies of them."""
    if NEAR_CACHES:
        for near in NEAR_CACHES.copy().values():
            near.drop(keys)


def drop_all_copies() -> None:
    """Like :func:`drop_copies`, after a write whose keys are unknown."""
    for near in NEAR_CACHES.copy().values():
        near.clear()
