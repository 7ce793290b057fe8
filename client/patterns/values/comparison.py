"""Compares two decoded values by their content."""

from __future__ import annotations

import types
from collections.abc import Iterator
from typing import Any, Final

_COMPARED_BY_EQUALITY: Final = (
    *(str, bytes, bytearray, int, bool, set, frozenset),
    *(types.NoneType, types.FunctionType, types.BuiltinFunctionType),
)


def has_same_content(first: Any, second: Any) -> bool:
    """Return whether two values have the same types and content. The order of a dict or set does not count.

    Other objects are compared by the state that pickle would store. ``==`` would not do: by default it
    compares identities, and for Django's models it compares only primary keys. The serialized bytes would not
    do either, because the order of a set differs between processes.
    """
    pending = [(first, second)]
    visited: dict[tuple[int, int], object] = {}  # holds the objects, so that their IDs are not reused
    while pending:
        one, other = pair = pending.pop()
        if one is other or (id(one), id(other)) in visited:
            continue
        visited[id(one), id(other)] = pair
        kind = type(one)
        if kind is not type(other):
            return False
        if kind is list or kind is tuple:
            if len(one) != len(other):
                return False
            pending += zip(one, other, strict=True)
        elif kind is dict:
            if one.keys() != other.keys():
                return False
            pending += [(value, other[key]) for key, value in one.items()]
        elif kind is float:
            if repr(one) != repr(other):  # NaN differs from itself
                return False
        elif kind in _COMPARED_BY_EQUALITY or isinstance(one, type) or (state := _state(one)) is None:
            if one != other:
                return False
        else:
            pending.append((state, _state(other)))
    return True


def _state(value: object) -> list[Any] | None:
    """Return what pickle would store for an object, or None if the object does not support pickle."""
    try:
        reduced = value.__reduce_ex__(4)
    except TypeError:
        return None
    if isinstance(reduced, str):
        return [reduced]
    state = [list(part) if isinstance(part, Iterator) else part for part in reduced]
    if isinstance(value, dict) and len(state) > 4 and state[4] is not None:
        state[4] = dict(state[4])
    return state
