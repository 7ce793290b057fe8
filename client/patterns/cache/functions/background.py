"""Checks for ``background=True``, with which a loader can run after its call has returned.

By then, the caller may have changed an argument or closed a connection. The loader's inputs must therefore be
immutable, or the refresh would store another call's result under this call's key.
"""

import dis
import functools
import types
from collections.abc import Callable, Iterable
from typing import Any

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.immutability import is_global, is_immutable


def check_immutable(values: Iterable[Any], loader_name: str) -> None:
    """Raise UsageError if one of a loader's inputs can change."""
    for value in values:
        if not is_immutable(value):
            raise _refusal(loader_name, f"its input of type {type(value).__name__} can change")


def pin_loader(loader: Callable[..., Any], name: str) -> Callable[..., Any]:
    """Return a loader that keeps the current values of its captured variables, such as a loop variable.

    Raises:
        UsageError: the loader captures, or is bound to, a value that can change.
    """
    try:
        pinned: Callable[..., Any] = _pin(loader, name)
    except RecursionError:
        raise _refusal(name, "it is a recursive closure") from None
    return pinned


def check_background_without_dependencies(is_background: bool, has_dependencies: bool) -> None:
    """Raise UsageError if there are both: another thread or task cannot check the caller's transactions."""
    if is_background and has_dependencies:
        raise UsageError(
            "background=True cannot be combined with depends, because a background refresh cannot detect "
            "the caller's transactions; remove background=True"
        )


def _pin(value: Any, name: str) -> Any:
    if isinstance(value, functools.partial):
        keywords = {keyword: _pin(one, name) for keyword, one in value.keywords.items()}
        return functools.partial(_pin(value.func, name), *[_pin(one, name) for one in value.args], **keywords)
    if not isinstance(value, types.FunctionType) or is_global(value):
        check_immutable([value], name)
        return value
    if variable := _assigned_capture(value.__code__):
        raise _refusal(name, f"it assigns the captured variable {variable}")
    check_immutable([*(value.__defaults__ or ()), *(value.__kwdefaults__ or {}).values()], name)
    try:
        captured = [cell.cell_contents for cell in value.__closure__ or ()]
    except ValueError:
        raise _refusal(name, "it captures a variable that has no value yet") from None
    cells = tuple([types.CellType(_pin(one, name)) for one in captured])
    return types.FunctionType(
        value.__code__, value.__globals__, value.__name__, value.__defaults__, cells, value.__kwdefaults__
    )


@functools.lru_cache(maxsize=256)
def _assigned_capture(code: types.CodeType) -> str:
    """Return a captured variable that the code assigns, or ""."""
    assigned = (one.argval for one in dis.get_instructions(code) if one.opname == "STORE_DEREF")
    return next((variable for variable in assigned if variable in code.co_freevars), "")


def _refusal(loader_name: str, reason: str) -> UsageError:
    return UsageError(
        f"cannot refresh {loader_name} with background=True, because {reason}; give it only immutable "
        "inputs, such as IDs, tuples and frozen dataclasses, or remove background=True"
    )
