"""Digests of a function's code, which are stable for a given source and Python version."""

import functools
import hashlib
import inspect
import re
import types
from collections.abc import Iterator
from typing import Any

from pycluster.client.patterns.cache.keys.arguments import encode_argument, has_encoding
from pycluster.client.patterns.cache.keys.hidden_functions import forwarding_targets
from pycluster.client.patterns.cache.keys.immutability import is_immutable
from pycluster.client.patterns.values.classes import digest_of


def own_function(loader: Any) -> types.FunctionType | None:
    """Return the Python function behind decorators, partials, methods and callable objects, if any."""
    while isinstance(loader := inspect.unwrap(loader), functools.partial | types.MethodType):
        loader = loader.func if isinstance(loader, functools.partial) else loader.__func__
    if type(loader) is not types.FunctionType:
        loader = inspect.unwrap(type(loader).__call__)
    return loader if type(loader) is types.FunctionType else None


def function_digest(function: types.FunctionType) -> str:
    """Return 16 hexadecimal digits that identify a function's code, variables and immutable defaults.

    They also cover the functions to which it may forward its arguments.
    """
    return digest_of(map(_own_digest, [function, *forwarding_targets(function)]))


def _own_digest(function: types.FunctionType) -> str:
    defaults = [*enumerate(function.__defaults__ or ()), *(function.__kwdefaults__ or {}).items()]
    return digest_of(
        [
            bytecode_digest(function.__code__),
            *_code_details(function.__code__),
            *(f"{name}={_default_text(value)}" for name, value in defaults),
        ]
    )


def bytecode_digest(code: types.CodeType) -> str:
    """Return a digest of the instructions and constants. It is part of keys, so it must not change."""
    hashed = hashlib.blake2b(digest_size=6)

    def add(part: types.CodeType) -> None:
        hashed.update(part.co_code + repr(part.co_names).encode())
        for one in part.co_consts:
            if isinstance(one, types.CodeType):
                add(one)
            elif isinstance(one, frozenset):  # set order differs between processes
                hashed.update(repr(encode_argument(one) if has_encoding(one) else None).encode())
            else:
                hashed.update(repr(one).encode())

    add(code)
    return hashed.hexdigest()


def _code_details(code: types.CodeType) -> Iterator[str]:
    """Yield what instructions do not show: the names of the variables, and the extent of ``try`` blocks."""
    yield repr((code.co_varnames, code.co_freevars, code.co_argcount, code.co_exceptiontable))
    for one in code.co_consts:
        if isinstance(one, types.CodeType):
            yield from _code_details(one)


def _default_text(value: Any) -> str:
    """Return a text that is equal in all processes. It omits the state of an object that can change."""
    if type(value) is tuple:
        return repr(list(map(_default_text, value)))
    if type(value) is types.FunctionType and value.__name__ == "<lambda>":
        return _own_digest(value)
    if isinstance(value, re.Pattern):
        return ascii((value.pattern, value.flags))
    if isinstance(value, type | types.FunctionType | types.BuiltinFunctionType):
        return value.__qualname__
    return repr(encode_argument(value)) if is_immutable(value) and has_encoding(value) else ""
