"""Decides whether a value can change, for captured variables and for background refreshes."""

import dataclasses
import datetime
import logging
import numbers
import types
from collections.abc import Iterable
from typing import Any, Final

import attrs

from pycluster.client.patterns.cache.keys.arguments import is_scalar_value, qualified_name

_CONSTANT_TYPES: Final = (str, int, numbers.Number, datetime.tzinfo, type, types.ModuleType, logging.Logger)


def is_global(function: object) -> bool:
    """Return whether a function, with any decorators, is defined at the top level of a module or class."""
    return "<" not in getattr(function, "__qualname__", "<")


def is_immutable(value: Any) -> bool:
    """Return whether a value and all its parts are constant. Classes, modules and loggers count as such."""
    kind: type = type(value)
    if issubclass(kind, _CONSTANT_TYPES) or (is_scalar_value(value) and not issubclass(kind, bytearray)):
        return True
    if isinstance(value, (tuple, frozenset)):
        return all(map(is_immutable, value))
    if isinstance(value, frozendict):
        return all(map(is_immutable, value.items()))
    if callable(value) and is_global(value):
        # A cached method keeps its receiver in `_bound`.
        return is_immutable((getattr(value, "__self__", None), getattr(value, "_bound", ())))
    fields = _frozen_fields(value)
    return fields is not None and all(map(is_immutable, fields))


def _frozen_fields(value: Any) -> Iterable[Any] | None:
    """Return the field values of a frozen dataclass, attrs instance or pydantic model, or else None."""
    kind: Any = type(value)
    if hasattr(kind, "__dataclass_params__") and kind.__dataclass_params__.frozen:
        return [getattr(value, one.name) for one in dataclasses.fields(kind)]
    if attrs.has(type(value)) and attrs.inspect(kind).is_frozen:
        return attrs.astuple(value, recurse=False)
    if hasattr(kind, "model_fields") and kind.model_config.get("frozen") and not kind.__private_attributes__:
        return [one for _, one in value]
    if any(qualified_name(base) == "pydantic.types._SecretBase" for base in kind.__mro__):
        return [value.get_secret_value()]
    return None
