"""Compares two decoded values by their content."""

import contextlib
import sys
import types
from collections.abc import Collection, Iterator
from typing import Any, Final

from pycluster.client.patterns.values.library_types import frame_form

UNPAIRED_MEMBERS_MAX: Final = 100
"""Pairing the members of a set that are hashed by identity takes quadratic time."""
_COMPARED_BY_EQUALITY: Final = (
    *(str, bytes, bytearray, int, bool),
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
        # Each of Django's lazy strings can have its own class, which its state does not name.
        if kind is not type(other) and not kind.__name__ == type(other).__name__ == "__proxy__":
            return False
        if kind is list or kind is tuple:
            if len(one) != len(other):
                return False
            pending += zip(one, other, strict=True)
        elif kind in (dict, set, frozenset):
            if (members := _pair_members(one, other)) is None:
                return False
            pending += members
        elif (rows := _orm_rows(one, other)) is not None:
            pending += rows
        elif kind is float:
            if repr(one) != repr(other):  # NaN differs from itself
                return False
        elif kind in _COMPARED_BY_EQUALITY or isinstance(one, type) or (state := _state(one)) is None:
            if one != other:
                return False
        else:
            pending.append((state, _state(other)))
    return True


def _pair_members(first: Collection[Any], second: Collection[Any]) -> list[tuple[Any, Any]] | None:
    """Pair the items of two dicts or the members of two sets, or return None if they cannot be paired."""
    if len(first) != len(second):
        return None
    own, others = (
        {key: (key, one[key]) if isinstance(one, dict) else key for key in one} for one in (first, second)
    )
    pairs = [(own.pop(key), others.pop(key)) for key in own.keys() & others.keys()]
    if any(type(key) in _COMPARED_BY_EQUALITY for key in own):
        return None
    if len(own) > UNPAIRED_MEMBERS_MAX and any(hash(key) == object.__hash__(key) for key in own):
        raise ValueError(f"a set or a dict has over {UNPAIRED_MEMBERS_MAX} keys that are hashed by identity")
    for item in own.values():
        for key, other in others.items():
            if has_same_content(item, other):
                del others[key]
                break
        else:
            return None
    return pairs


def _orm_rows(first: Any, second: Any) -> list[tuple[Any, Any]] | None:
    """Pair the data of two QuerySets or SQLAlchemy objects, whose other state depends on the process."""
    if (django := sys.modules.get("django.db.models")) and issubclass(type(first), django.QuerySet):
        return [(list(first), list(second))]
    if not hasattr(type(first), "_sa_class_manager"):
        return None
    own, others = vars(first), vars(second)  # the caller's Session may have loaded further attributes
    return [(own[name], others[name]) for name in own.keys() & others.keys() - {"_sa_instance_state"}]


def _state(value: object) -> list[Any] | None:
    """Return what pickle would store for an object, or None if the object does not support pickle."""
    if form := frame_form(type(value)):  # its pickle also depends on its layout in memory
        with contextlib.suppress(ValueError):  # only pickle can store this value
            return form.content_of(value)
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
