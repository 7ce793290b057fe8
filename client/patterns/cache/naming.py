"""Makes texts that are the same for equal values in every process, for the keys of cached results."""

from __future__ import annotations

import dataclasses
import datetime
import decimal
import enum
import functools
import hashlib
import logging
import re
import types
import uuid
from collections.abc import Callable, Iterator
from typing import Any, Final

import attrs

from pycluster.client.errors import UsageError

log = logging.getLogger(__name__)

PLAIN: Final = frozenset({int, str, float, bool, bytes, type(None)})
_TEXTUAL: Final = (datetime.date, datetime.time, datetime.timedelta, decimal.Decimal, uuid.UUID, enum.Enum)
_BASES: Final = (str, bytes, bool, int, float)


def text_of(value: Any) -> str | None:
    """The text for a plain value or a collection of plain values, or None if it has none."""
    return _text(value, text_of)


def argument_text(value: Any) -> str | None:
    """:func:`text_of` for an argument of a call, which may also contain value objects.

    Function names do not use this: a value object in a closure may be mutable state, such as settings.
    """
    fields = _fields_of(value)
    if fields is None:
        return _text(value, argument_text)
    text = argument_text(fields)
    if text is None:
        return None
    # Hashed, because fields may hold secrets and anybody who may list keys can read them.
    digest = hashlib.blake2b(text.encode("utf-8", "surrogateescape"), digest_size=20).hexdigest()
    return f"{type(value).__module__}.{type(value).__qualname__}({digest})"


def _fields_of(value: Any) -> Any:
    """The state of a pydantic model, or of a dataclass or attrs instance that is hashed by value; or None."""
    kind: Any = type(value)
    if isinstance(value, (*_TEXTUAL, *_BASES, list, tuple, set, frozenset, dict)):
        return None
    if hasattr(kind, "model_validate") and hasattr(kind, "model_fields"):
        fields = {name: getattr(value, name) for name in kind.model_fields}
        return [fields, value.model_extra, value.model_fields_set, value.__pydantic_private__]
    if kind.__hash__ in (None, object.__hash__):
        return None
    if dataclasses.is_dataclass(kind):
        return {one.name: getattr(value, one.name) for one in dataclasses.fields(kind)}
    return attrs.asdict(value, recurse=False) if attrs.has(kind) else None


def _text(value: Any, item_text: Callable[[Any], str | None]) -> str | None:
    if type(value) in PLAIN or isinstance(value, _TEXTUAL):
        return repr(value)
    for base in _BASES:
        if isinstance(value, base):  # such as Django's SafeString
            return base.__repr__(value)
    if isinstance(value, (list, tuple)):
        return _joined("[", map(item_text, value), "]")
    if isinstance(value, (set, frozenset)):
        texts = [item_text(one) for one in value]
        return None if None in texts else f"{{{','.join(sorted(map(str, texts)))}}}"
    if isinstance(value, dict):
        items = [_joined("", (item_text(key), item_text(item)), "", ":") for key, item in value.items()]
        return None if None in items else f"{{{','.join(sorted(map(str, items)))}}}"
    return None


def _joined(
    start: str, texts: Iterator[str | None] | tuple[str | None, ...], end: str, between: str = ","
) -> str | None:
    found = list(texts)
    return None if None in found else f"{start}{between.join(map(str, found))}{end}"


@attrs.define
class FunctionName:
    """The name of a function's results, the same in every process.

    Functions that another function makes, and lambdas, have the same name. So the values that they were made
    with belong to the name, and for a lambda also its code.

    Attributes:
        text: The name.
        unnamed: What belongs to it and has no text, such as the object of a method: only a key says what
            counts.
        around: Variables around it whose values have no text, such as a connection, and those values.
        source: The position in the source; two functions of one name in one file would share their results.
        loaded: The names and the spec of its module. One of them is another after a reload, or when a script
            runs again, and then all functions are defined anew.
        inner: The function itself, without the wrappers that ``functools.wraps`` has given its name.
        wrappers: The names of these wrappers, from the outermost.
    """

    text: str
    unnamed: list[str] = attrs.field(factory=list)
    around: dict[str, Any] = attrs.field(factory=dict)
    source: tuple[str, int] | None = None
    loaded: tuple[Any, Any] = attrs.field(default=(None, None), repr=False)
    inner: Any = None
    wrappers: tuple[str, ...] = ()

    @classmethod
    def of(cls, function: Callable[..., Any]) -> FunctionName:
        """Make the name of a function, or of another object that can be called."""
        if isinstance(function, functools.partial):
            name = cls.of(function.func)
            for position, value in enumerate(function.args):
                name._add(f"argument {position}", value)
            return name
        if isinstance(function, types.MethodType):
            name, owner = cls.of(function.__func__), function.__self__
            whole = f"{owner.__module__}.{owner.__qualname__}" if isinstance(owner, type) else "<object>"
            if "<" in whole or name.text != f"{whole}.{function.__name__}":  # otherwise the name says it
                name._add("self", owner)
            return name
        try:
            name = cls(f"{function.__module__}.{function.__qualname__}")
        except AttributeError:
            return cls(f"{type(function).__module__}.{type(function).__qualname__}", ["self"])
        if isinstance(function, types.FunctionType):
            name.loaded = function.__globals__, function.__globals__.get("__spec__")
            written = function
            if "<" in name.text:  # <locals> or <lambda>
                name._add_surroundings(function)
            else:
                name.inner, name.wrappers = _unwrapped(function)
                written = name.inner
            if isinstance(written, types.FunctionType):
                name.source = written.__code__.co_filename, written.__code__.co_firstlineno
        elif hasattr(function, "__wrapped__"):  # another cached function, or functools.cache
            return cls.of(function.__wrapped__)
        elif not isinstance(
            owner := getattr(function, "__self__", None), (types.ModuleType, type, type(None))
        ):
            name._add("self", owner)  # a method that is written in C
        return name

    def _add_surroundings(self, function: types.FunctionType) -> None:
        if function.__name__ == "<lambda>":
            self.text += _digest(function.__code__)
        for variable, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            try:
                self._add(variable, cell.cell_contents, is_around=True)
            except ValueError:  # it gets its value later, as in a function that calls itself
                continue

    def _add(self, variable: str, value: Any, *, is_around: bool = False) -> None:
        """Add a value to the name. Empty collections say nothing, as they may be filled later."""
        if isinstance(value, (list, dict, set)) and not value:
            return
        if isinstance(value, types.ModuleType):
            text: str | None = value.__name__
        elif isinstance(value, type):  # an object that a function made may differ each time
            text = None if "<" in value.__qualname__ else f"{value.__module__}.{value.__qualname__}"
        elif callable(value) and (hasattr(value, "__qualname__") or isinstance(value, functools.partial)):
            inner = FunctionName.of(value)
            self.unnamed += [f"{variable}.{name}" for name in inner.unnamed]
            self.around |= {f"{variable}.{name}": one for name, one in inner.around.items()}
            text = inner.text
        elif dataclasses.is_dataclass(value):
            fields = text_of({one.name: getattr(value, one.name) for one in dataclasses.fields(value)})
            text = None if fields is None else f"{type(value).__qualname__}{fields}"
        else:
            text = text_of(value)
        if text is None and is_around:
            self.around[variable] = value
        elif text is None:
            self.unnamed.append(variable)
        else:
            self.text += f"[{variable}={text}]"


def _unwrapped(function: Any) -> tuple[Any, tuple[str, ...]]:
    """A function without its wrappers, and a text for each of them that has what it was made with."""
    wrappers = []
    while isinstance(function, types.FunctionType) and hasattr(function, "__wrapped__"):
        cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
        values = [f"{name}={text}" for name, cell in cells if (text := _text_in(cell)) is not None]
        wrappers.append(f"{function.__code__.co_qualname} {' '.join(values)}")
        function = function.__wrapped__
    return function, tuple(wrappers)


def _text_in(cell: types.CellType) -> str | None:
    try:
        return text_of(cell.cell_contents)
    except ValueError:  # it has no value yet
        return None


def _digest(code: types.CodeType) -> str:
    """A digest of a function's code; the same for one version of Python and one source."""
    hashed = hashlib.blake2b(digest_size=6)

    def add(part: types.CodeType) -> None:
        hashed.update(part.co_code + repr(part.co_names).encode())
        for one in part.co_consts:
            if isinstance(one, types.CodeType):
                add(one)
            else:  # the order of a set differs between processes
                hashed.update(str(text_of(one) if isinstance(one, frozenset) else repr(one)).encode())

    add(code)
    return hashed.hexdigest()


@attrs.frozen
class _Known:
    """What tells a function from others of its name; of the objects around it only who they are."""

    source: tuple[str, int] | None
    loaded: tuple[Any, Any]
    around: dict[str, int]
    inner: Any
    wrappers: tuple[str, ...]

    def difference(self, other: _Known) -> str:
        """In what they differ; empty: in nothing, or one was defined again, as in a notebook."""
        if self.inner is other.inner is not None and self.wrappers != other.wrappers:
            return "what wraps them"
        if self.source is None or other.source is None or self.source[0] != other.source[0]:
            return ""
        if any(one is not another for one, another in zip(self.loaded, other.loaded, strict=True)):
            return ""
        if self.source != other.source:
            return "what they do"
        return "" if self.around == other.around else " and ".join(self.around | other.around)


class KnownNames:
    """The functions of one cache, none of which may get the results of another."""

    def __init__(self) -> None:
        self._known: dict[str, _Known] = {}
        self._templates: dict[str, str] = {}

    def add(self, name: FunctionName) -> None:
        """Add a function; raises UsageError if its results would be mixed up with those of another."""
        around = {variable: id(value) for variable, value in name.around.items()}
        known = _Known(name.source, name.loaded, around, name.inner, name.wrappers)
        if differing := self._known.get(name.text, known).difference(known):
            raise UsageError(
                f"two functions are called {name.text}, and differ in {differing}: "
                'give each a key of its own, as in key="user:{user_id}"'
            )
        self._known[name.text] = known

    def add_template(self, template: str, function: str) -> None:
        """Add a function with a key of its own; a warning names another one that has the same.

        They may share their results on purpose, so that is no error.
        """
        function = function.partition("[")[0]  # without what it was made with
        other = self._templates.setdefault(re.sub(r"{[^{}]*}", "{}", template), function)
        if other != function:
            log.warning(
                "%s and %s share their results, by the key %r: name in it what each returns",
                other,
                function,
                template,
            )
