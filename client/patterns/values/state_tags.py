"""The keys that mark the nodes of a stored result."""

from collections.abc import Callable
from typing import Final

TAG: Final = "$"
PARTS: Final = "$parts"
COLUMNS: Final = "$columns"
NAMES: Final = "$names"
SLOTS: Final = "$slots"
BASE: Final = "$base"
COUNT: Final = "$count"

DICTS: Final = "dicts"
LISTS: Final = "lists"
SETS: Final = "sets"
ATTACHMENT: Final = "attachment"

MODEL_SLOTS: Final = ("__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")
"""A pydantic model omits these slots if all its fields are set, and it has no extra or private attributes."""


class Memo[K, V](dict[K, V]):
    """A dict that computes its missing values. A lookup is faster than a call of ``functools.cache``."""

    def __init__(self, compute: Callable[[K], V]) -> None:
        self._compute = compute

    def __missing__(self, key: K) -> V:
        self[key] = value = self._compute(key)
        return value
