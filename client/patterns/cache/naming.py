"""Stable string representations for cache keys: equal values give the same string in every process."""

import collections
import dataclasses
import datetime
import decimal
import enum
import functools
import hashlib
import inspect
import logging
import re
import types
import uuid
from annotationlib import Format
from collections.abc import Callable, Iterable, Iterator
from pathlib import PurePath
from typing import Any, Final

import attrs

from pycluster.client.errors import UsageError

log = logging.getLogger(__name__)

PRIMITIVE_TYPES: Final = frozenset({int, str, float, bool, bytes, type(None)})
_STABLE_REPR_TYPES: Final = (
    datetime.date,
    datetime.time,
    datetime.timedelta,
    decimal.Decimal,
    uuid.UUID,
    enum.Enum,
)
_PRIMITIVE_BASE_TYPES: Final = (str, bytes, bool, int, float)
_SCRIPT_MODULES: Final = ("__main__", "__mp_main__")
"""The module names that all scripts share. The second is that of a ``multiprocessing`` child."""


def stable_repr(value: Any) -> str | None:
    """Return the stable string for a primitive value or a collection of them, or None if there is none."""
    return _format_value(value, stable_repr)


def argument_repr(value: Any) -> str | None:
    """Like :func:`stable_repr`, but for a call argument, which may also contain value objects.

    Function names do not use this, because a value object in a closure may be mutable state, such as
    settings.
    """
    fields = _fields_of(value)
    if fields is None:
        return _format_value(value, argument_repr)
    text = argument_repr(fields)
    if text is None:
        return None
    # Hashed, because fields may hold secrets that any user allowed to list keys could read.
    digest = hashlib.blake2b(text.encode("utf-8", "surrogateescape"), digest_size=20).hexdigest()
    return f"{type(value).__module__}.{type(value).__qualname__}({digest})"


def type_marks(value: Any) -> str:
    """Describe the types that :func:`argument_repr` leaves out: the classes of tuples, enums and multi-dicts,
    and their places in ``value``. Return "" if there are none.
    """
    if type(value) in PRIMITIVE_TYPES:
        return ""
    kind = f"{type(value).__module__}.{type(value).__qualname__}"
    if isinstance(value, enum.Enum):
        return kind
    if isinstance(value, (list, tuple)):
        marks = [f"{index}={mark}" for index, one in enumerate(value) if (mark := type_marks(one))]
    elif isinstance(value, (set, frozenset)):
        marks = sorted(f"{argument_repr(one)}={mark}" for one in value if (mark := type_marks(one)))
    elif isinstance(value, dict):
        pairs = ((key, type_marks([key, item])) for key, item in _items_of(value))
        marks = sorted(f"{argument_repr(key)}={mark}" for key, mark in pairs if mark)
    else:
        return type_marks(_fields_of(value))
    text = f"[{','.join(marks)}]" if marks else ""
    return kind + text if isinstance(value, tuple) or _is_multi_dict(value) else text


def _is_multi_dict(value: object) -> bool:
    return isinstance(value, dict) and callable(getattr(type(value), "lists", None))


def _items_of(value: Any) -> Iterable[tuple[Any, Any]]:
    """Return all items of a dict. In Django's and Werkzeug's multi-dicts, ``items`` has one value per key."""
    if not _is_multi_dict(value):
        return list(value.items())
    return [(key, group[0] if len(group) == 1 else tuple(group)) for key, group in value.lists()]


def _fields_of(value: Any) -> Any:
    """Return the state of a pydantic model, or of a dataclass or attrs instance that is hashed by value.
    Return None for any other object.
    """
    kind: Any = type(value)
    if isinstance(value, (*_STABLE_REPR_TYPES, *_PRIMITIVE_BASE_TYPES, list, tuple, set, frozenset, dict)):
        return None
    if hasattr(kind, "model_validate") and hasattr(kind, "model_fields"):
        fields = {name: getattr(value, name) for name in kind.model_fields}
        return [fields, value.model_extra, value.model_fields_set, value.__pydantic_private__]
    if kind.__hash__ in (None, object.__hash__):
        return None
    if dataclasses.is_dataclass(kind):
        return {one.name: getattr(value, one.name) for one in dataclasses.fields(kind)}
    return attrs.asdict(value, recurse=False) if attrs.has(kind) else None


def _format_value(value: Any, item_text: Callable[[Any], str | None]) -> str | None:
    if type(value) in PRIMITIVE_TYPES or isinstance(value, _STABLE_REPR_TYPES):
        return repr(value)
    for base in _PRIMITIVE_BASE_TYPES:
        if isinstance(value, base):  # such as Django's SafeString
            return base.__repr__(value)
    if isinstance(value, (list, tuple)):
        return _join_reprs("[", map(item_text, value), "]")
    if isinstance(value, (set, frozenset)):
        texts = [item_text(one) for one in value]
        if not texts:
            return "set()"  # unlike an empty dict
        return None if None in texts else f"{{{','.join(sorted(map(str, texts)))}}}"
    if isinstance(value, dict):
        items = [
            _join_reprs("", (item_text(key), item_text(item)), "", ":") for key, item in _items_of(value)
        ]
        order = list if isinstance(value, collections.OrderedDict) else sorted
        return None if None in items else f"{{{','.join(order(map(str, items)))}}}"
    return None


def _join_reprs(
    start: str, texts: Iterator[str | None] | tuple[str | None, ...], end: str, separator: str = ","
) -> str | None:
    found = list(texts)
    return None if None in found else f"{start}{separator.join(map(str, found))}{end}"


@attrs.define
class FunctionName:
    """The name that identifies a function in cache keys. It is the same in every process.

    Closures and lambdas share their qualified names, so the name also includes their captured values and, for
    a lambda, a digest of its code.

    Attributes:
        text: The name.
        unrepresentable: Bound values without a stable representation, such as a method's receiver. These
            require an explicit key.
        captured: Closure variables without a stable representation, such as a connection, and their values.
        source: The file and line of the definition, to detect two functions of the same name in one file.
        module_identity: The module's globals and spec. One of them changes when the module is reloaded or a
            script is rerun, which redefines all its functions.
        inner: The underlying function, without its ``functools.wraps`` wrappers.
        wrappers: The names of those wrappers, outermost first.
        type_marks: The :func:`type_marks` of the values in the name, and the :func:`_script_mark`.
    """

    text: str
    unrepresentable: list[str] = attrs.field(factory=list)
    captured: dict[str, Any] = attrs.field(factory=dict)
    source: tuple[str, int] | None = None
    module_identity: tuple[Any, Any] = attrs.field(default=(None, None), repr=False)
    inner: Any = None
    wrappers: tuple[str, ...] = ()
    type_marks: str = ""

    @classmethod
    def of(cls, function: Callable[..., Any]) -> FunctionName:
        """Derive the name of a function or other callable."""
        if isinstance(function, functools.partial):
            name = cls.of(function.func)
            for position, value in enumerate(function.args):
                name._add(f"argument {position}", value)
            # A keyword that names a parameter becomes its default, and so is part of each call's key.
            parameters = (
                inspect.signature(function, annotation_format=Format.FORWARDREF).parameters
                if function.keywords
                else {}
            )
            for keyword, value in sorted(function.keywords.items()):
                if keyword not in parameters or parameters[keyword].default is not value:
                    name._add(keyword, value, is_captured=True)
            return name
        if isinstance(function, types.MethodType):
            name, owner = cls.of(function.__func__), function.__self__
            owner_name = f"{owner.__module__}.{owner.__qualname__}" if isinstance(owner, type) else "<object>"
            # else the name already identifies the class
            if "<" in owner_name or name.text != f"{owner_name}.{function.__name__}":
                name._add("self", owner)
            return name
        try:
            name = cls(f"{function.__module__}.{function.__qualname__}")
        except AttributeError:
            return cls(f"{type(function).__module__}.{type(function).__qualname__}", ["self"])
        if isinstance(function, types.FunctionType):
            name.module_identity = function.__globals__, function.__globals__.get("__spec__")
            defined = function
            if "<" in name.text:  # <locals> or <lambda>
                name._add_closure(function)
            else:
                name.inner, name.wrappers = _unwrap_function(function)
                defined = name.inner
            if isinstance(defined, types.FunctionType):
                name.source = defined.__code__.co_filename, defined.__code__.co_firstlineno
                name.type_marks += _script_mark(defined)
        elif hasattr(function, "__wrapped__"):  # another cached function, or functools.cache
            return cls.of(function.__wrapped__)
        elif not isinstance(
            owner := getattr(function, "__self__", None), (types.ModuleType, type, type(None))
        ):
            name._add("self", owner)  # a method implemented in C
        return name

    def _add_closure(self, function: types.FunctionType) -> None:
        if function.__name__ == "<lambda>":
            self.text += _code_digest(function.__code__)
        for variable, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            try:
                self._add(variable, cell.cell_contents, is_captured=True)
            except ValueError:  # the cell is still empty, as in a recursive closure
                continue

    def _add(self, variable: str, value: Any, *, is_captured: bool = False) -> None:
        """Add a value to the name. Empty collections are skipped, because they may be filled later."""
        if isinstance(value, (list, dict, set)) and not value:
            return
        marks = ""
        if isinstance(value, types.ModuleType):
            text: str | None = value.__name__
        elif isinstance(value, type):  # a class defined inside a function may differ on each call
            text = None if "<" in value.__qualname__ else f"{value.__module__}.{value.__qualname__}"
        elif callable(value) and (hasattr(value, "__qualname__") or isinstance(value, functools.partial)):
            inner = FunctionName.of(value)
            for parameter, default in _bound_defaults(value).items():
                inner._add(parameter, default, is_captured=True)
            self.unrepresentable += [f"{variable}.{name}" for name in inner.unrepresentable]
            self.captured |= {f"{variable}.{name}": one for name, one in inner.captured.items()}
            text, marks = inner.text, inner.type_marks
        elif dataclasses.is_dataclass(value):
            state = {one.name: getattr(value, one.name) for one in dataclasses.fields(value)}
            fields = stable_repr(state)
            marks = "" if fields is None else type_marks(state)
            text = None if fields is None else f"{type(value).__qualname__}{fields}"
        else:
            text = stable_repr(value)
            marks = "" if text is None else type_marks(value)
        if marks:
            self.type_marks += f"[{variable}={marks}]"
        if text is None and is_captured:
            self.captured[variable] = value
        elif text is None:
            self.unrepresentable.append(variable)
        else:
            self.text += f"[{variable}={text}]"


def _script_mark(function: types.FunctionType) -> str:
    """Distinguish functions of the same name in different scripts. Return "" for a function in a module.

    The script's directory is omitted, because it may differ between the hosts that run one program.
    """
    if function.__module__ not in _SCRIPT_MODULES:
        return ""
    script = PurePath(function.__globals__.get("__file__") or "").name
    return f"[{script}:{_code_digest(function.__code__)}]"


def _bound_defaults(function: Any) -> dict[str, Any]:
    """Return the values that a partial binds as keywords, or a lambda as defaults."""
    if isinstance(function, functools.partial):
        return dict(sorted(function.keywords.items()))
    if not isinstance(function, types.FunctionType) or function.__name__ != "<lambda>":
        return {}
    parameters = inspect.signature(function, follow_wrapped=False).parameters
    return {name: one.default for name, one in parameters.items() if one.default is not one.empty}


def _unwrap_function(function: Any) -> tuple[Any, tuple[str, ...]]:
    """Return the underlying function, and a description of each wrapper including its captured values."""
    wrappers = []
    while isinstance(function, types.FunctionType) and hasattr(function, "__wrapped__"):
        cells = zip(function.__code__.co_freevars, function.__closure__ or (), strict=True)
        values = [f"{name}={text}" for name, cell in cells if (text := _cell_repr(cell)) is not None]
        wrappers.append(f"{function.__code__.co_qualname} {' '.join(values)}")
        function = function.__wrapped__
    return function, tuple(wrappers)


def _cell_repr(cell: types.CellType) -> str | None:
    try:
        return stable_repr(cell.cell_contents)
    except ValueError:  # the cell is still empty
        return None


def _code_digest(code: types.CodeType) -> str:
    """Return a digest of a function's code, which is stable for a given source and Python version."""
    hashed = hashlib.blake2b(digest_size=6)

    def add(part: types.CodeType) -> None:
        hashed.update(part.co_code + repr(part.co_names).encode())
        for one in part.co_consts:
            if isinstance(one, types.CodeType):
                add(one)
            else:  # set order differs between processes
                hashed.update(str(stable_repr(one) if isinstance(one, frozenset) else repr(one)).encode())

    add(code)
    return hashed.hexdigest()


@attrs.frozen
class _Fingerprint:
    """The properties that distinguish functions of the same name. Captured objects are compared by
    identity.
    """

    source: tuple[str, int] | None
    module_identity: tuple[Any, Any]
    captured: dict[str, int]
    inner: Any
    wrappers: tuple[str, ...]

    def describe_difference(self, other: _Fingerprint) -> str:
        """Describe how the two functions differ. Return "" if they do not differ, or if one function
        redefines the other.

        Redefinition is common in notebooks.
        """
        if self.inner is other.inner is not None and self.wrappers != other.wrappers:
            return "their decorators"
        if self.source is None or other.source is None or self.source[0] != other.source[0]:
            return ""
        if any(
            one is not another
            for one, another in zip(self.module_identity, other.module_identity, strict=True)
        ):
            return ""
        if self.source != other.source:
            return "their code"
        return "" if self.captured == other.captured else " and ".join(self.captured | other.captured)


class FunctionRegistry:
    """A registry of one cache's functions that detects key collisions between them."""

    def __init__(self) -> None:
        self._fingerprints: dict[str, _Fingerprint] = {}
        self._templates: dict[str, str] = {}

    def add(self, name: FunctionName) -> None:
        """Register a function. Raises UsageError if its keys would collide with another function's."""
        captured = {variable: id(value) for variable, value in name.captured.items()}
        fingerprint = _Fingerprint(name.source, name.module_identity, captured, name.inner, name.wrappers)
        if differing := self._fingerprints.get(name.text, fingerprint).describe_difference(fingerprint):
            raise UsageError(
                f"two cached functions are named {name.text} but differ in {differing}; give each "
                f'an explicit key, such as key="user:{{user_id}}"'
            )
        self._fingerprints[name.text] = fingerprint

    def add_template(self, template: str, function: str) -> None:
        """Register a function with an explicit key template, and warn if another function uses the same
        template.

        This is not an error, because the functions may share their results on purpose.
        """
        function = function.partition("[")[0]  # strip the captured values
        other = self._templates.setdefault(re.sub(r"{[^{}]*}", "{}", template), function)
        if other != function:
            log.warning(
                "%s and %s share cached results because both use the key %r; use distinct keys if "
                "they return different data",
                other,
                function,
                template,
            )
