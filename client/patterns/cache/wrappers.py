"""Determines whether ``functools.wraps`` wrappers pass a call's positional arguments on unchanged.

A wrapper reports the signature of the function that it wraps, even if it injects or removes an argument.
"""

import dis
import enum
import functools
import inspect
import itertools
import types
from collections.abc import Iterator, Sequence
from typing import Any, Final

from pycluster.client.patterns.cache.bytecode import variables_of
from pycluster.client.patterns.cache.naming import TRANSPARENT_PACKAGES, contents_of, package_of, signature_of

_LRU_CACHE: Final = type(functools.cache(int))
_LOADS: Final = ("LOAD_FAST", "LOAD_DEREF")
_PACKING: Final = frozenset({"BUILD_LIST", "BUILD_TUPLE", "LIST_EXTEND", "CALL_INTRINSIC_1", "EXTENDED_ARG"})
_AFTER_POSITIONAL: Final = frozenset({"BUILD_MAP", "PUSH_NULL", "CALL", "CALL_FUNCTION_EX"})


class Positions(enum.IntEnum):
    """The treatment of positional arguments by wrappers, from the safest to the least safe."""

    KEPT = enum.auto()
    """There is no wrapper, or it calls the function with its own positional arguments."""
    EXTENDED = enum.auto()
    """The wrapper also passes keyword arguments of its own."""
    UNKNOWN = enum.auto()
    """The wrapper adds trailing arguments, or leaves the call to other code."""
    SHIFTED = enum.auto()
    """The wrapper passes an argument at another position."""


def positions_of(function: Any) -> Positions:
    """Return what a function's wrappers do with the positional arguments of a call."""
    return max(itertools.starmap(_positions_of_wrapper, wrappers_of(function)), default=Positions.KEPT)


def wrappers_of(function: Any) -> Iterator[tuple[Any, Any]]:
    """Yield each wrapper that reports another function's signature, and that function."""
    if isinstance(function, functools.partial):
        if hasattr(function, "__wrapped__"):  # the signature does not reflect the bound arguments
            yield function, function.func
        yield from wrappers_of(function.func)
    elif isinstance(function, types.MethodType):
        yield from wrappers_of(function.__func__)
    elif (wrapped := getattr(function, "__wrapped__", None)) is not None:
        # `functools.wraps` copies this attribute, so only a different one describes the wrapper.
        declared = getattr(function, "__signature__", None)
        if declared is None or declared is getattr(wrapped, "__signature__", None) or caller_of(function):
            yield function, wrapped
            yield from wrappers_of(wrapped)


def caller_of(wrapper: Any) -> types.FunctionType | None:
    """Return the user's function that a wrapper of the package ``decorator`` calls, or else None."""
    if type(wrapper) is not types.FunctionType or package_of(wrapper) != "decorator":
        return None
    caller = inspect.getclosurevars(wrapper).nonlocals.get("caller")
    return caller if type(caller) is types.FunctionType else None


def _positions_of_wrapper(wrapper: Any, wrapped: Any) -> Positions:
    if isinstance(wrapper, functools.partial):
        return Positions.SHIFTED if wrapper.args else Positions.EXTENDED
    if type(wrapper) is _LRU_CACHE:
        return Positions.KEPT
    if type(wrapper) is not types.FunctionType:
        # wrapt calls `advice(wrapped, instance, args, kwargs)`.
        code = getattr(getattr(wrapper, "_self_wrapper", None), "__code__", None)
        if code is None or code.co_argcount < 4:
            return Positions.UNKNOWN
        alias, _, args, _ = code.co_varnames[code.co_argcount - 4 : code.co_argcount]
        return _read_calls(code, {alias}, (args,), Positions.SHIFTED)
    if package_of(wrapper) in TRANSPARENT_PACKAGES or caller_of(wrapper):
        return Positions.KEPT
    code, inner = wrapper.__code__, list(signature_of(wrapped).parameters)
    own = code.co_varnames[: code.co_argcount]
    if any(name in inner and inner.index(name) != at for at, name in enumerate(own)):
        return Positions.SHIFTED
    changed = Positions.UNKNOWN  # a named parameter may merely be converted
    if code.co_flags & inspect.CO_VARARGS:
        own += (code.co_varnames[code.co_argcount + code.co_kwonlyargcount],)
        changed = Positions.SHIFTED
    cells = zip(code.co_freevars, wrapper.__closure__ or (), strict=True)
    return _read_calls(code, {name for name, cell in cells if contents_of(cell) is wrapped}, own, changed)


def _read_calls(
    code: types.CodeType, aliases: set[str], own: tuple[str, ...], changed: Positions
) -> Positions:
    """Compare a wrapper's ``own`` parameters with its calls of ``aliases``. The limit is ``changed``."""
    found = list[Positions]()
    instructions = list(dis.get_instructions(code))
    for index, one in enumerate(instructions):
        names = variables_of(one)
        stored = names[:1] if "LOAD" in one.opname else names  # an instruction can store one and load another
        if one.opname.startswith("STORE") and not set(own).isdisjoint(stored):
            found.append(changed if own[-1] in stored else Positions.UNKNOWN)
        elif aliases.isdisjoint(names) or instructions[index + 1].opname == "LOAD_ATTR":
            continue
        elif instructions[index + 1].opname == "PUSH_NULL":
            found.append(min(changed, _read_call(instructions[index + 2 :], own)))
        else:
            found.append(Positions.UNKNOWN)
    return max(found, default=Positions.UNKNOWN)


def _read_call(instructions: Sequence[dis.Instruction], own: tuple[str, ...]) -> Positions:
    """Compare the positional arguments that these instructions load with the wrapper's ``own`` parameters."""
    names: tuple[str, ...] = ()
    for one in instructions:
        if one.opname.startswith(_LOADS):
            names += variables_of(one)
        elif one.opname not in _PACKING:
            break
    if one.argval in ("args", ()):  # `*bound.args` or `**bound.arguments`, after `Signature.bind`
        return Positions.UNKNOWN
    if names[: len(own)] != own or isinstance(one.argval, slice):
        return Positions.SHIFTED
    if names == own and one.opname == "LOAD_CONST" and isinstance(one.argval, str):
        return Positions.EXTENDED
    return Positions.KEPT if names == own and one.opname in _AFTER_POSITIONAL else Positions.UNKNOWN
