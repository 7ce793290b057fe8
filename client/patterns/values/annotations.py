"""Evaluates the annotations of cached functions and their result classes, including forward references."""

import functools
import inspect
import operator
import re
import types
import typing
from annotationlib import Format, call_annotate_function, get_annotations
from collections.abc import Callable
from typing import Any

from pycluster.client.patterns.values.interruptions import raise_if_interrupted


class UnresolvedAnnotationError(Exception):
    """An annotation names a class that is not defined yet, or that only type checkers import."""


def return_type(function: Callable[..., Any], receiver: type | None = None, *, at_call: bool = False) -> Any:
    """Evaluate a function's return annotation, or return ``Any`` if it has none.

    Args:
        function: The function. The annotations of its parameters are not evaluated.
        receiver: For an unbound method, the class that it is called on.
        at_call: False while the function is being decorated, when a method's own class does not exist yet.

    Raises:
        UnresolvedAnnotationError: the annotation cannot be evaluated now.
    """
    while isinstance(function, functools.partial):
        function = function.func
    if inspect.ismethod(function):
        receiver = receiver_class(function.__self__)
    function = inspect.unwrap(function)
    if inspect.ismethod(function):
        function = function.__func__
    if not inspect.isfunction(function):
        return Any
    annotation = get_annotations(function, format=Format.FORWARDREF).get("return", Any)
    if annotation is Any:
        return Any
    owner = function.__qualname__.rpartition(".")[0]
    owner_name = owner.rpartition(".")[2]
    # After a reload the module still has the previous class of this name, so evaluation would not fail.
    if owner_name.isidentifier() and re.search(rf"\b({owner_name}|Self)\b", str(annotation)):
        if not at_call:
            raise UnresolvedAnnotationError(f"{owner} is not defined yet")
        if function.__annotate__:  # `__annotations__` may have cached the previous class
            annotation = call_annotate_function(function.__annotate__, Format.FORWARDREF).get("return", Any)
    names = {one.__name__: one for one in getattr(function, "__type_params__", ())}

    def evaluate() -> Any:
        names.update(inspect.getclosurevars(function).nonlocals)  # local classes are found in the closure
        defining = [base for base in receiver.__mro__ if base.__qualname__ == owner] if receiver else []
        if defining:
            names[owner_name] = defining[0]
        only_return = types.SimpleNamespace(__annotations__={"return": annotation})
        hint = typing.get_type_hints(only_return, function.__globals__, names)["return"]
        return _replace_self(hint, receiver) if defining else hint

    try:
        return evaluate()
    except Exception as exc:  # an annotation is an arbitrary expression
        raise_if_interrupted(exc, evaluate)
        raise UnresolvedAnnotationError(f"{function.__qualname__}: {exc}") from exc


def field_types(kind: type) -> dict[str, Any]:
    """Evaluate the annotations of a class; raises UnresolvedAnnotationError."""
    try:
        try:
            hints = typing.get_type_hints(kind)
        except NameError:  # a self-referential local class is not in its module's namespace
            hints = typing.get_type_hints(kind, localns={kind.__name__: kind})
    except NameError as exc:
        raise UnresolvedAnnotationError(f"{kind.__qualname__}: {exc}") from exc
    return {name: _replace_self(hint, kind) for name, hint in hints.items()}


def receiver_class(receiver: object) -> type:
    """Return the class that a method is called on, given its ``self`` or ``cls`` argument."""
    return receiver if isinstance(receiver, type) else type(receiver)


def _replace_self(hint: Any, kind: type | None) -> Any:
    """Substitute ``kind`` for ``typing.Self`` in a type."""
    if hint is typing.Self:
        return kind
    origin, args = typing.get_origin(hint), typing.get_args(hint)
    replaced = tuple(_replace_self(arg, kind) for arg in args)
    if replaced == args:
        return hint
    return functools.reduce(operator.or_, replaced) if origin is types.UnionType else origin[replaced]
