"""Finds the classes of attributes that no annotation names, by reading the code that computes them.

That code consists of a class's initializers, validators, default factories and cached properties, and the
functions that these refer to. None of it runs, and only the ``lazy`` imports that it names are resolved.
"""

import functools
import sys
import types
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final

from pycluster.client.patterns.values.annotations import attempt
from pycluster.client.patterns.values.classes import AnnotatedClasses
from pycluster.client.patterns.values.library_types import form_name
from pycluster.client.patterns.values.methods import INITIALIZERS

REFERENCES_MAX: Final = 5
"""The length of the longest chain of functions and classes that is followed."""
TABLE_LENGTH_MAX: Final = 64
"""A longer list or dict is assumed to hold data rather than functions or classes."""
_CACHED_FUNCTION: Final[type] = type(functools.cache(len))
_INITIALIZERS: Final = (
    *INITIALIZERS,
    "__getattr__",  # implements the cached properties of an attrs class with slots
)
_FRAMEWORKS: Final = frozenset(
    {
        "builtins",
        "abc",
        "typing",
        "enum",
        "attr",
        "dataclasses",
        "logging",
        "pydantic",
        "pydantic_core",
        "pycluster",
    }
)

type Reference = tuple[Any, type]
"""An object, and the class among whose attributes the names in its code are also looked up."""


def derived_classes(owners: Iterable[type]) -> set[type]:
    """Return the classes that the initializing code of ``owners`` refers to."""
    found, shared, seen = set[type](), set[type](), dict[tuple[int, type], Any]()
    level: list[Reference] = [(kind, kind) for kind in owners]
    for depth in range(REFERENCES_MAX + 1):
        following: list[Reference] = []
        while level:
            one, owner = level.pop()
            kind: Any = type(one)  # `isinstance` would evaluate a lazy proxy
            if (id(one), owner) in seen:
                continue
            seen[id(one), owner] = one
            if issubclass(kind, type):
                if not _is_framework(one) and form_name(one) is None:
                    if depth:
                        found.add(one)
                    following += ((part, one) for part in _class_references(one))
            elif kind is types.FunctionType:
                following += ((part, owner) for part in _function_references(one, owner))
            elif (parts := _wrapped(one)) is not None:
                (following if kind in (dict, list, tuple) else level).extend((part, owner) for part in parts)
            elif kind.__eq__ is object.__eq__ and not hasattr(kind, "__members__"):
                shared.add(kind)  # the copy of a sentinel or a singleton would be another object
            else:
                level.append((kind, kind))
        level = following
    return found - shared


def _is_framework(kind: type) -> bool:
    return str(kind.__module__).partition(".")[0] in _FRAMEWORKS


def _class_references(kind: type) -> Iterator[Any]:
    yield from AnnotatedClasses(kind).definitions
    for base in kind.__mro__:
        members = vars(base).copy()
        if str(base.__module__).partition(".")[0] not in _FRAMEWORKS:
            yield from (members[name] for name in _INITIALIZERS if name in members)
            yield from (one for one in members.values() if type(one) is functools.cached_property)
    yield from _schema_references(vars(kind).get("__pydantic_core_schema__"))
    for private in vars(kind).get("__private_attributes__", {}).values():
        yield from (private.default, private.default_factory)


def _schema_references(schema: Any) -> Iterator[Any]:
    """Yield the validators, classes and defaults in a pydantic schema."""
    if type(schema) is dict:
        for name, part in schema.items():
            if name not in ("serialization", "metadata"):
                yield from _schema_references(part)
    elif type(schema) is list:
        for part in schema:
            yield from _schema_references(part)
    elif type(schema) is not str:
        yield schema


def _function_references(function: types.FunctionType, owner: type) -> Iterator[Any]:
    for cell in function.__closure__ or ():
        try:
            yield cell.cell_contents
        except ValueError:  # the variable is not assigned yet
            continue
    yield from (*(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).values())
    if str(function.__module__).partition(".")[0] in _FRAMEWORKS:
        return
    names, scopes = set(_names_in(function.__code__)), [function.__globals__, *map(vars, owner.__mro__)]
    modules = set[int]()
    for scope in scopes:  # grows by the modules and classes that the code names
        for one in [
            _resolved(scope, name) for name in names if name in scope or _is_lazy_submodule(scope, name)
        ]:
            if type(one) is not types.ModuleType:
                yield one
            if (type(one) is types.ModuleType or issubclass(type(one), type)) and id(one) not in modules:
                modules.add(id(one))
                scopes.append(vars(one))


def _is_lazy_submodule(scope: Mapping[str, Any], name: str) -> bool:
    return "__path__" in scope and f"{scope['__name__']}.{name}" in sys.lazy_modules


def _resolved(scope: Mapping[str, Any], name: str) -> Any:
    """Return a variable's value, as the code would get it, or None if its ``lazy`` import fails."""
    if name not in scope:
        return attempt(lambda: getattr(sys.modules[scope["__name__"]], name), None)
    one = scope[name]
    return attempt(one.resolve, None) if type(one) is types.LazyImportType else one


def _names_in(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if type(constant) is types.CodeType:
            yield from _names_in(constant)


def _wrapped(one: Any) -> list[Any] | None:
    """Return the contents of a function's wrapper or of a small table, or None for any other object."""
    kind = type(one)
    if kind in (types.MethodType, classmethod, staticmethod):
        return [one.__func__]
    if kind in (functools.partial, functools.cached_property):
        return [one.func]
    if kind is property:
        return [one.fget]
    if kind is _CACHED_FUNCTION:
        return [one.__wrapped__]
    if kind in (dict, list, tuple):
        return [] if len(one) > TABLE_LENGTH_MAX else list(one.values() if kind is dict else one)
    return None
