"""Reads a function's parameters. Decoration evaluates no annotation, which could trigger a lazy import."""

import annotationlib
import functools
import inspect
import types
from collections.abc import Callable
from typing import Any

from pycluster.client.errors import UsageError
from pycluster.client.patterns.values.annotations import attempt


def signature_of(function: Callable[..., Any], *, follow_wrapped: bool = True) -> inspect.Signature:
    """Return a function's signature without evaluating its annotations. Raises UsageError."""
    try:
        return _inspect(_unannotated(function, follow_wrapped))
    except ValueError as exc:  # some functions implemented in C have no signature
        raise UsageError(f"cannot inspect the signature of {function!r}: {exc}") from exc


def parameter_annotations(function: Callable[..., Any]) -> dict[str, Any]:
    """Evaluate the annotations of a function's parameters, which may use undefined names."""
    return attempt(lambda: {name: one.annotation for name, one in _inspect(function).parameters.items()}, {})


def _inspect(function: Callable[..., Any]) -> inspect.Signature:
    return inspect.signature(function, annotation_format=annotationlib.Format.FORWARDREF)


def _unannotated(function: Any, follow_wrapped: bool) -> Any:
    """Return a callable with the same parameters, because ``inspect.signature`` evaluates annotations."""
    if isinstance(function, types.MethodType):
        return types.MethodType(_unannotated(function.__func__, follow_wrapped), function.__self__)
    if getattr(function, "__signature__", None) is not None:
        return function
    if follow_wrapped and hasattr(function, "__wrapped__"):
        return _unannotated(function.__wrapped__, follow_wrapped)
    if isinstance(function, functools.partial):
        return functools.partial(
            _unannotated(function.func, follow_wrapped), *function.args, **function.keywords
        )
    if isinstance(function, types.FunctionType):
        return types.FunctionType(
            function.__code__, {}, None, function.__defaults__, function.__closure__, function.__kwdefaults__
        )
    if inspect.isfunction(call := inspect.getattr_static(type(function), "__call__", None)):
        return types.MethodType(_unannotated(call, follow_wrapped), function)
    return function
