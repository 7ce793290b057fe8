"""Determines whether ``functools.wraps`` wrappers pass a call's positional arguments on unchanged.

A wrapper reports the signature of the function that it wraps, even if it injects or removes an argument.
"""

import dis
import enum
import functools
import inspect
import types
from collections.abc import Iterator, Sequence
from typing import Any, Final

from pycluster.client.patterns.cache.naming import signature_of

_LOADS: Final = ("LOAD_FAST", "LOAD_DEREF")
_PACKING: Final = frozenset({"BUILD_LIST", "BUILD_TUPLE", "LIST_EXTEND", "CALL_INTRINSIC_1", "EXTENDED_ARG"})
_AFTER_POSITIONAL: Final = frozenset({"BUILD_MAP", "PUSH_NULL", "CALL", "CALL_FUNCTION_EX"})


class Positions(enum.IntEnum):
    """What wrappers do with positional arguments, from the safest to the least safe."""

    KEPT = enum.auto()
    """There is no wrapper, or it calls the function with its own positional arguments."""
    UNKNOWN = enum.auto()
    """The wrapper adds trailing arguments, or leaves the call to other code, as tenacity does."""
    SHIFTED = enum.auto()
    """The wrapper passes an argument at another position."""


def positions_of(function: Any) -> Positions:
    """Return what a function's wrappers do with the positional arguments of a call."""
    if isinstance(function, functools.partial):
        return positions_of(function.func)
    if isinstance(function, types.MethodType):
        return positions_of(function.__func__)
    if (wrapped := getattr(function, "__wrapped__", None)) is None:
        return Positions.KEPT
    # `functools.wraps` copies this attribute, so only a different one describes the wrapper.
    declared = getattr(function, "__signature__", None)
    if declared is not None and declared is not getattr(wrapped, "__signature__", None):
        return Positions.KEPT
    own = _read_wrapper(function, wrapped) if isinstance(function, types.FunctionType) else Positions.UNKNOWN
    return max(own, positions_of(wrapped))


def _read_wrapper(wrapper: types.FunctionType, wrapped: Any) -> Positions:
    """Compare the wrapper's parameters with those of ``wrapped``, and with the calls in its bytecode."""
    code, inner = wrapper.__code__, list(signature_of(wrapped).parameters)
    own = code.co_varnames[: code.co_argcount]
    if any(name in inner and inner.index(name) != at for at, name in enumerate(own)):
        return Positions.SHIFTED
    changed = Positions.UNKNOWN  # a named parameter may merely be converted
    if code.co_flags & inspect.CO_VARARGS:
        own += (code.co_varnames[code.co_argcount + code.co_kwonlyargcount],)
        changed = Positions.SHIFTED
    aliases, found = set(_variables_holding(wrapper, wrapped)), list[Positions]()
    instructions = list(dis.get_instructions(code))
    for index, one in enumerate(instructions):
        names = _variables_of(one)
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
            names += _variables_of(one)
        elif one.opname not in _PACKING:
            break
    if one.argval in ("args", ()):  # `*bound.args` or `**bound.arguments`, after `Signature.bind`
        return Positions.UNKNOWN
    if names[: len(own)] != own or isinstance(one.argval, slice):
        return Positions.SHIFTED
    return Positions.KEPT if names == own and one.opname in _AFTER_POSITIONAL else Positions.UNKNOWN


def _variables_holding(function: types.FunctionType, value: Any) -> Iterator[str]:
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
        if cell != types.CellType() and cell.cell_contents is value:
            yield name


def _variables_of(instruction: dis.Instruction) -> tuple[str, ...]:
    if instruction.opcode not in dis.haslocal and instruction.opcode not in dis.hasfree:
        return ()
    return instruction.argval if isinstance(instruction.argval, tuple) else (instruction.argval,)
