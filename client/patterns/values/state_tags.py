"""The keys that mark the nodes of a stored result, and the table of the classes that they may name."""

from collections.abc import Callable, Iterable, Iterator
from typing import Final

from pycluster.client.patterns.errors import UnreadableValueError
from pycluster.client.patterns.values.classes import AnnotatedClasses, class_tag, refusal_reason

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
    """The classes that a function's results may contain.

    These are the classes of its annotation, their subclasses, and the classes in the fields of a subclass.

    Attributes:
        tags: The tag of each class that a result has contained so far.
    """

    def __init__(self, annotated: Iterable[type]) -> None:
        self._annotated = frozenset(annotated)
        self._by_tag: dict[str, type] = {}
        self.tags: dict[type, str] = {}

    def admits(self, kind: type) -> bool:
        """Return whether the class may appear."""
        return any(kind in classes for classes in self._generations())

    def register(self, tag: str, kind: type) -> bool:
        """Record the tag of a class. Return False if it belongs to another class."""
        if self._by_tag.setdefault(tag, kind) is not kind:
            return False
        self.tags[kind] = tag
        return True

    def find(self, tag: str) -> type:
        """Return the class with this tag, without importing anything. Raises OutdatedResultError."""
        if tag in self._by_tag:
            return self._by_tag[tag]
        name = tag.partition(":")[2].rpartition(":")[0]
        for classes in self._generations():
            match [one for one in classes if one.__name__ == name and class_tag(one) == tag]:
                case [kind] if refusal_reason(kind) is None:
                    self.register(tag, kind)
                    return kind
        raise OutdatedResultError

    def _generations(self) -> Iterator[set[type]]:
        """Yield the admitted classes that exist now, starting with those whose search costs least."""
        seen, named = set[type](), set(self._annotated)
        while named:
            yield named
            subclasses, pending = set[type](), list(named)
            while pending:
                found = set[type](type.__subclasses__(pending.pop())) - subclasses - named - seen
                subclasses |= found
                pending += found
            yield subclasses
            seen |= named | subclasses
            named = {one for kind in subclasses for one in AnnotatedClasses(kind).definitions} - seen
