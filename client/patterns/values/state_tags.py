"""The keys that mark the nodes of a stored result, and the table of the classes that they may name."""

from collections.abc import Callable, Iterable
from typing import Final

from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.values.classes import class_tag, refusal_reason

TAG: Final = "$"
PARTS: Final = "$parts"
COLUMNS: Final = "$columns"
NAMES: Final = "$names"
SLOTS: Final = "$slots"
BASE: Final = "$base"
COUNT: Final = "$count"

DICTS: Final = "dicts"
SETS: Final = "sets"

MODEL_SLOTS: Final = ("__pydantic_fields_set__", "__pydantic_extra__", "__pydantic_private__")
"""A pydantic model omits these slots if all its fields are set, and it has no extra or private attributes."""


class OutdatedResultError(UnreadableValueError):
    """A stored result is from a function with other classes or another ``version``. It counts as a miss."""

    def __init__(self) -> None:
        super().__init__("it was stored for other classes or another version")


class Memo[K, V](dict[K, V]):
    """A dict that computes its missing values. A lookup is faster than a call of ``functools.cache``."""

    def __init__(self, compute: Callable[[K], V]) -> None:
        self._compute = compute

    def __missing__(self, key: K) -> V:
        self[key] = value = self._compute(key)
        return value


class ClassTable:
    """The classes that a function's results may contain: those of its annotation, and their subclasses.

    Attributes:
        tags: The tag of each class that a result has contained so far.
    """

    def __init__(self, annotated: Iterable[type]) -> None:
        self._annotated = frozenset(annotated)
        self._by_tag: dict[str, type] = {}
        self.tags: dict[type, str] = {}

    def admits(self, kind: type) -> bool:
        """Return whether the class may appear."""
        return not self._annotated.isdisjoint(kind.__mro__)

    def register(self, tag: str, kind: type) -> bool:
        """Record the tag of a class. Return False if it belongs to another class."""
        if self._by_tag.setdefault(tag, kind) is not kind:
            return False
        self.tags[kind] = tag
        return True

    def find(self, tag: str) -> type:
        """Return the class with this tag, without importing anything. Raises OutdatedResultError."""
        if tag not in self._by_tag:
            name, found, pending = tag.partition(":")[2].rpartition(":")[0], set[type](), [*self._annotated]
            while pending:
                pending += type.__subclasses__(kind := pending.pop())
                if kind.__name__ == name and class_tag(kind) == tag and refusal_reason(kind) is None:
                    found.add(kind)
            if len(found) != 1:
                raise OutdatedResultError
            self.register(tag, *found)
        return self._by_tag[tag]
