"""Pickles a cached function that other processes cannot import, as an ordinary function would be pickled.

The standard pickler stores a function by name. cloudpickle, which joblib uses, stores the functions of
scripts and notebooks by value. ``__reduce__`` cannot know its pickler, so it returns two ordinary functions
that are named like attributes of the cached function, and the pickler treats those in its own way.
"""

import functools
from collections.abc import Callable
from typing import Any


class PicklableFunction:
    """Base class of decorated functions, which lets them be passed to a process pool.

    Attributes:
        _bound: The receiver, if this is a bound method.
        _decorate: The decorator that has created this function, if it can be pickled by value.
    """

    __name__: str
    __qualname__: str
    __wrapped__: Callable[..., Any]
    _bound: tuple[Any, ...]
    _decorate: Callable[[Any], object] | None = None

    def __reduce__(self) -> str | tuple[Any, ...]:
        if self._bound:
            return getattr, (self._bound[0], self.__name__)
        if self._decorate is None or (self.__module__ != "__main__" and "<" not in self.__qualname__):
            return self.__qualname__
        # The definition is the state, because a recursive function's globals refer to this object.
        return self._allocate, (), self._define

    def __setstate__(self, define: Callable[[], object]) -> None:
        if not vars(self):  # else the function was found by name
            vars(self).update(vars(define()))

    @functools.cached_property
    def _allocate(self) -> Callable[[], object]:
        """A function that returns this object, or an empty object if it was pickled by value."""
        reference = _Reference(self)
        return self._as_attribute(lambda: reference.target, "_allocate")

    @functools.cached_property
    def _define(self) -> Callable[[], object]:
        """A function that repeats the decoration."""
        decorate, function = self._decorate, self.__wrapped__
        assert decorate is not None
        decorate.__annotations__ = {}  # their type parameters cannot be pickled
        return self._as_attribute(lambda: decorate(function), "_define")

    def _as_attribute(self, function: Callable[[], object], name: str) -> Callable[[], object]:
        function.__module__, function.__qualname__ = self.__module__, f"{self.__qualname__}.{name}"
        return function


class _Reference:
    """Refers to an object. An unpickled copy refers to an empty object of the same class."""

    def __init__(self, target: object) -> None:
        self.target = target

    def __reduce__(self) -> tuple[Any, ...]:
        return _empty_reference, (type(self.target),)


def _empty_reference(kind: type) -> _Reference:
    return _Reference(object.__new__(kind))
