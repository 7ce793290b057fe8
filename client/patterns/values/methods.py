"""Reads from the bytecode of a class's methods which attributes they use. None of the code runs."""

import dis
import functools
import inspect
import sys
import types
from collections.abc import Iterator
from typing import Any, Final

INITIALIZERS: Final = ("__new__", "__init__", "__post_init__", "__attrs_post_init__", "model_post_init")
_INDIRECT_SETTERS: Final = frozenset({"setattr", "__setattr__", "__dict__", "vars"})


def assigned_attributes(kind: type) -> set[str]:
    """Return the attributes that the methods of a class may assign.

    ``__static_attributes__`` has only those that are assigned through the name ``self``, and so omits a
    frozen class's ``object.__setattr__(self, "name", value)``.
    """
    names = {name for base in kind.__mro__ for name in vars(base).get("__static_attributes__", ())}
    for method, code in _methods(kind):
        if method in INITIALIZERS:
            names |= {one.argval for one in dis.get_instructions(code) if one.opname == "STORE_ATTR"}
        if not _INDIRECT_SETTERS.isdisjoint(code.co_names):
            names |= {one for one in code.co_consts if type(one) is str and one.isidentifier()}
    return names


def reads_attribute(kind: type, name: str) -> bool:
    """Return whether a method of a class names this attribute."""
    return any(name in code.co_names or name in code.co_consts for _, code in _methods(kind))


def _methods(kind: type) -> Iterator[tuple[str, types.CodeType]]:
    """Yield the name and code of each method and property, except those from the standard library."""
    for base in kind.__mro__:
        if str(base.__module__).partition(".")[0] in sys.stdlib_module_names:
            continue
        for name, member in vars(base).copy().items():
            function: Any = member.fget if type(member) is property else member
            if type(member) is functools.cached_property:
                function = member.func
            if type(function) in (types.FunctionType, staticmethod, classmethod) and (
                code := getattr(inspect.unwrap(function), "__code__", None)
            ):
                yield name, code
