"""Describes a value with all its types and state, independently of the product's encoding."""

import collections
import datetime
import enum
import logging
from typing import Any

import pydantic


def state_of(value: Any) -> Any:
    """Return a structure that is equal for two values only if their types and state are the same."""
    kind, parts = type(value), list[Any]()
    if kind.__module__.startswith(("pandas", "polars")):
        from unit.client.patterns.values.frames import frame_state  # the libraries are slow to import

        return frame_state(value, state_of)
    if isinstance(value, enum.Enum):
        return kind, value.value
    if isinstance(value, datetime.datetime | datetime.time):
        return kind, repr(value), value.fold, type(value.tzinfo), value.tzname()
    if isinstance(value, logging.Logger):
        return value
    if isinstance(value, dict):
        parts = [getattr(value, "default_factory", None), *(state_of(pair) for pair in value.items())]
    elif isinstance(value, set | frozenset):
        parts = sorted(map(state_of, value), key=repr)
    elif isinstance(value, list | tuple | collections.deque):
        parts = [getattr(value, "maxlen", None), *map(state_of, value)]
    elif repr(value) == object.__repr__(value) and hasattr(value, "__dict__"):
        parts = [state_of(vars(value))]
    elif not isinstance(value, pydantic.BaseModel):
        parts = [repr(value)]
    slots = [name for base in kind.__mro__ for name in vars(base).get("__slots__", ())]
    is_declared = any(
        hasattr(kind, name) for name in ("model_fields", "__attrs_attrs__", "__dataclass_fields__")
    )
    if is_declared:
        names = [name for name in slots if name not in ("__weakref__", "__dict__", "_attrs_cached_hash")]
        parts = [state_of(getattr(value, name, "unset")) for name in names]
    if isinstance(value, Exception):
        parts.append(state_of(value.args))
    if is_declared or isinstance(value, str | tuple):
        attributes = getattr(value, "__dict__", {})
        parts += [(name, state_of(one)) for name, one in attributes.items() if name != "__orig_class__"]
    return kind, parts
