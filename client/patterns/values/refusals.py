"""Reports which part of a result cannot be stored."""

import enum
from collections.abc import Collection, Iterator
from typing import Any, Final

from pycluster.client.patterns.values.layouts import is_orm_row, refusal_reason, slot_values, slots_of
from pycluster.client.patterns.values.library_types import form_name, frame_form, qualified_name

PICKLE_REMEDY: Final = 'to cache it as it is, set the cache option serializer to "pickle"'


def remedy_for(kind: type) -> str:
    """Return the advice for a refused class."""
    is_result_row = kind.__module__ == "sqlalchemy.engine.row"  # `Row` and `RowMapping`
    if is_result_row or is_orm_row(kind):
        return f"convert it to a pydantic model, a dataclass or a dict, or, {PICKLE_REMEDY}"
    return PICKLE_REMEDY


class RefusedTypeError(Exception):
    """A result contains an instance of ``kind`` that cannot be stored exactly."""

    def __init__(self, kind: type, reason: str) -> None:
        super().__init__(kind, reason)
        self.kind, self.reason = kind, reason

    def describe(self, result: Any) -> str:
        """Return the reason, with the path from ``result`` to the first instance."""
        pending, visited = (
            [("value", result)],
            dict[int, Any](),
        )  # holds the objects, whose IDs could be reused
        while pending:
            path, value = pending.pop()
            if type(value) is self.kind:
                break
            if id(value) not in visited:
                visited[id(value)] = value
                pending += reversed([(path + step, child) for step, child in _children(value)])
        else:
            path = "a part of the value"
        return f"{path} is {qualified_name(self.kind).removeprefix('builtins.')}, which {self.reason}"


def _children(value: Any) -> Iterator[tuple[str, Any]]:
    """Yield the parts of a value, each with the expression that selects it."""
    if isinstance(value, dict | frozendict):
        yield from ((".keys()", key) for key in value)
        yield from ((f"[{key!r}]", item) for key, item in value.items())
    elif frame_form(type(value)) and isinstance(value, Collection):
        yield from _frame_children(value)
    elif (isinstance(value, Collection) and form_name(type(value))) or isinstance(value, list | tuple):
        if not isinstance(value, bytes | bytearray | range | str) and not hasattr(value, "dtype"):
            yield from ((f"[{index}]", item) for index, item in enumerate(value))
    elif hasattr(type(value), "tzinfo"):
        yield ".tzinfo", value.tzinfo
    elif not (
        isinstance(value, enum.Enum) or form_name(type(value)) or refusal_reason(type(value), is_derived=True)
    ):
        state = {**getattr(value, "__dict__", {}), **slot_values(value, slots_of(type(value)))}
        yield from ((f".{name}", item) for name, item in state.items())


def _frame_children(value: Any) -> Iterator[tuple[str, Any]]:
    match qualified_name(type(value)):
        case "pandas.DataFrame":
            yield from ((f"[{name!r}]", column) for name, column in value.items())
            yield from ((f".{name}", getattr(value, name)) for name in ("index", "columns", "attrs"))
        case "pandas.Series":
            if value.dtype == object:
                yield from ((f".iloc[{index}]", item) for index, item in enumerate(value))
            yield from ((f".{name}", getattr(value, name)) for name in ("array", "attrs"))
