"""Finds the functions that a wrapper without ``functools.wraps`` hides."""

import gc
import inspect
import itertools
import traceback
import types
from collections.abc import Iterator, Sequence
from typing import Any, Final

_SEARCHED_OBJECTS_MAX: Final = 1_000
"""Limits the search of a callable's references, which may lead to a whole application."""


def hidden_definition(decorated: Any, layers: Sequence[Any]) -> types.FunctionType | None:
    """Return the function whose ``@`` lines are running, if ``decorated`` holds it outside its ``layers``."""
    running = [
        (frame.f_code.co_filename, line)
        for frame, line in traceback.walk_stack(inspect.currentframe())
        if line
    ]

    def is_being_decorated(function: Any) -> bool:
        if type(function) is not types.FunctionType or (code := function.__code__).co_name == "<lambda>":
            return False
        first = code.co_firstlineno  # the line of the first decorator
        body = min((line for _, _, line in code.co_lines() if line and line > first), default=first)
        return any(file == code.co_filename and first <= line < body for file, line in running)

    if any(map(is_being_decorated, layers)):
        return None
    return next(filter(is_being_decorated, _held_functions(decorated)), None)


def forwarding_targets(function: Any) -> list[types.FunctionType]:
    """Return the functions that a function with ``*args`` or ``**kwargs`` captures, directly or not."""
    variadic = inspect.CO_VARARGS | inspect.CO_VARKEYWORDS
    if type(function) is not types.FunctionType or not function.__code__.co_flags & variadic:
        return []
    found = [function]
    for one in found:
        captured = gc.get_referents(*one.__closure__ or ())
        found += [held for held in captured if type(held) is types.FunctionType and held not in found]
    return found[1:]


def _held_functions(holder: Any) -> Iterator[types.FunctionType]:
    """Yield the functions among an object's references, nearest first, without following globals."""
    queue, seen = [holder], {id(holder)}
    for one in queue:
        if type(one) is types.FunctionType:
            yield one
            parts = [one.__closure__, one.__defaults__, one.__kwdefaults__, vars(one)]
        else:
            parts = [] if issubclass(type(one), type | types.ModuleType) else gc.get_referents(one)
        for part in itertools.islice(filter(gc.is_tracked, parts), _SEARCHED_OBJECTS_MAX - len(queue)):
            if id(part) not in seen:
                seen.add(id(part))
                queue.append(part)
