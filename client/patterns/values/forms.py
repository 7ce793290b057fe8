"""Describes how the values of a library's type are split into parts and built again."""

import functools
import importlib
from collections.abc import Callable
from typing import Any

import attrs

from pycluster.client.forks import defer_forks

type Build = Callable[..., Any]


def first_part(part: Any, *_: Any) -> Any:
    """Return the first argument."""
    return part


def as_list(*parts: Any) -> list[Any]:
    """Return the arguments."""
    return list(parts)


@attrs.frozen
class Form:
    """How the values of one type are split into parts and built again.

    Attributes:
        getters: Each returns one part of a value, or raises ValueError if the value cannot be stored.
        builder: Takes the type, and returns the function that builds a value from its parts.
        to_plain: Builds the plain value for ``Cache.get`` from the parts. None builds the value itself.
        is_fallible: Whether the builder rejects the parts of some values. The writer then tries it first.
        is_binary: Whether the bytes within the parts are stored as they are, even with JSON.
        content: Returns what identifies a value, if equal values can have different parts.
    """

    getters: tuple[Callable[[Any], Any], ...]
    builder: Callable[[Any], Build] = first_part
    to_plain: Build | None = first_part
    is_fallible: bool = attrs.field(default=False, kw_only=True)
    is_binary: bool = attrs.field(default=False, kw_only=True)
    content: Callable[[Any], list[Any]] | None = attrs.field(default=None, kw_only=True)

    def content_of(self, value: Any) -> list[Any]:
        """Return values that identify ``value`` in every process. Raises ValueError."""
        return [get(value) for get in self.getters] if self.content is None else self.content(value)


@functools.cache
def import_library(name: str) -> Any:
    """Return a module of a library whose value is being written or read."""
    with defer_forks():
        return importlib.import_module(name)


def checked_list(part: Any) -> list[Any]:
    """Return a stored list. Raises TypeError otherwise, because iterating a ``range`` can fill the memory."""
    if type(part) is not list:
        raise TypeError(f"expected a list, got {type(part).__name__}")
    return part


def check_no_own_attributes(value: Any) -> None:
    """Raise ValueError if the application has added an attribute to a library's object."""
    for name in vars(value):
        if not name.startswith("_") and not hasattr(type(value), name):
            raise ValueError(f"has the additional attribute {name}")
