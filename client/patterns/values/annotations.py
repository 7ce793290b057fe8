"""Evaluates the annotations of cached functions and their result classes, including forward references.

A name that is not defined, such as one that only type checkers import, becomes an :class:`UndefinedName`.
"""

import annotationlib
import contextlib
import functools
import inspect
import operator
import re
import sys
import types
import typing
from annotationlib import Format, ForwardRef
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.patterns.values.interruptions import raise_if_interrupted

_parse_reference: Final = functools.lru_cache(maxsize=1_024)(ForwardRef)
_SPECIAL_FORMS: Final = ("Annotated", "ClassVar", "Literal", "Optional", "Self", "Union")


class UndefinedName(type):
    """The type of a class that stands for an undefined name, so that the rest of an annotation evaluates."""

    def __getitem__(cls, args: Any) -> Any:
        return types.GenericAlias(cls, args)

    def __getattr__(cls, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return _substitute(f"{cls.__name__}.{name}")


@functools.lru_cache(maxsize=1_024)
def _substitute(name: str) -> Any:
    return getattr(typing, name) if name in _SPECIAL_FORMS else UndefinedName(name, (), {})


def return_type(loader: Callable[..., Any], receiver: type | None = None) -> Any:
    """Evaluate a function's return annotation, or return ``Any`` if it has none.

    Args:
        loader: The function. Its parameters may have annotations that cannot be evaluated.
        receiver: For an unbound method, the class that it is called on.
    """
    function, bound_class = _unwrap(loader)
    if function is None or (hint := _annotations_of(function).get("return", Any)) is Any:
        return Any
    names: dict[str, Any] = {one.__name__: one for one in function.__type_params__}
    defining = None
    if receiver := bound_class or receiver:
        owner = function.__qualname__.rpartition(".")[0]
        if defining := next((base for base in receiver.__mro__ if base.__qualname__ == owner), None):
            names[defining.__name__] = defining
    if _has_references(hint):
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or (), strict=True):
            with contextlib.suppress(ValueError):  # the variable is not assigned yet
                names.setdefault(name, cell.cell_contents)
        hint = _evaluate(hint, function.__globals__, names)
    return hint if receiver is None or defining is None else _bind(hint, defining, receiver)


def depends_on_receiver(loader: Callable[..., Any]) -> bool:
    """Return whether a method's return annotation names ``Self`` or the method's own class."""
    function, _ = _unwrap(loader)
    if function is None:
        return False
    owner = function.__qualname__.rpartition(".")[0].rpartition(".")[2]
    text = str(_annotations_of(function).get("return"))
    return owner.isidentifier() and re.search(rf"\b({owner}|Self)\b", text) is not None


def field_types(kind: type) -> dict[str, Any]:
    """Evaluate the annotations of a class and its bases."""
    hints = {}
    for base in reversed(kind.__mro__):
        module = getattr(sys.modules.get(base.__module__), "__dict__", {})
        names = {
            name: one for name, one in vars(base).items() if isinstance(one, type | typing.TypeAliasType)
        }
        parameters = vars(base).get("__type_params__")  # a descriptor in `type` itself
        names |= {one.__name__: one for one in (base, *(parameters if type(parameters) is tuple else ()))}
        for name, hint in _annotations_of(base).items():
            hints[name] = _evaluate(hint, module, names)
    return hints


def alias_value(alias: Any) -> Any:
    """Evaluate the right side of a ``type`` statement, or return its name if that fails."""
    module = getattr(sys.modules.get(alias.__module__), "__dict__", {})
    value = attempt(lambda: alias.__value__, None) or attempt(
        lambda: annotationlib.call_evaluate_function(alias.evaluate_value, Format.FORWARDREF, owner=alias),
        alias.__name__,
    )
    return _evaluate(value, module, {alias.__name__: alias})


def type_variable_limits(variable: typing.TypeVar) -> tuple[Any, ...]:
    """Evaluate the bound, the constraints and the default of a type variable."""
    module = getattr(sys.modules.get(variable.__module__), "__dict__", {})
    limits = attempt(
        lambda: [variable.__bound__, *variable.__constraints__, variable.__default__], list[Any]()
    )
    return tuple(_evaluate(one, module, {}) for one in limits if one not in (None, typing.NoDefault))


def receiver_class(receiver: object) -> type:
    """Return the class that a method is called on, given its ``self`` or ``cls`` argument."""
    return receiver if isinstance(receiver, type) else type(receiver)


def _unwrap(loader: Any) -> tuple[types.FunctionType | None, type | None]:
    """Return the function behind partials and decorators, and the class of the object that it is bound to."""
    while isinstance(loader, functools.partial):
        loader = loader.func
    bound_class = receiver_class(loader.__self__) if type(loader) is types.MethodType else None
    if hasattr(loader, "__wrapped__"):
        loader = inspect.unwrap(loader)
    if type(loader) is types.MethodType:
        loader = loader.__func__
    return loader if type(loader) is types.FunctionType else None, bound_class


def _annotations_of(owner: Any) -> dict[str, Any]:
    if type(owner) is types.FunctionType and owner.__annotate__ is None:  # a fast path for lambdas
        return owner.__annotations__
    return attempt(lambda: annotationlib.get_annotations(owner, format=Format.FORWARDREF), {})


def _has_references(hint: Any) -> bool:
    """Return whether a type needs evaluation. ``Annotated`` does, because its metadata may be unhashable."""
    if isinstance(hint, type):
        return False
    if isinstance(hint, str | ForwardRef) or hasattr(hint, "__metadata__"):
        return True
    return any(map(_has_references, getattr(hint, "__args__", ())))


def _evaluate(hint: Any, module: dict[str, Any], names: dict[str, Any]) -> Any:
    def evaluate() -> Any:
        outer = hint
        if isinstance(hint, str):
            outer = _parse_reference(hint).evaluate(globals=module, locals=names, format=Format.FORWARDREF)
        if not _has_references(outer):
            return outer
        partial = _type_hint(outer, module, names, Format.FORWARDREF)
        if not _has_references(partial):
            return partial
        return attempt(lambda: _substitute_undefined(partial, module, names), partial)

    return attempt(evaluate, hint)


def _substitute_undefined(hint: Any, module: dict[str, Any], names: dict[str, Any]) -> Any:
    """Evaluate the remaining references. One such as ``Undefined[User]`` hides the classes within it."""
    while True:
        try:
            return _type_hint(hint, module, names, Format.VALUE)
        except NameError as exc:
            if exc.name is None or exc.name in names:
                raise
            names = names | {exc.name: _substitute(exc.name)}


def _type_hint(hint: Any, module: dict[str, Any], names: dict[str, Any], form: Format) -> Any:
    holder = types.SimpleNamespace(__annotations__={"hint": hint})
    return typing.get_type_hints(holder, module, names, format=form)["hint"]


def attempt[T](evaluate: Callable[[], T], fallback: T) -> T:
    """Return ``fallback`` if the evaluation fails. A faulty annotation only admits no class."""
    try:
        return evaluate()
    except Exception as exc:  # an annotation is an arbitrary expression
        raise_if_interrupted(exc, evaluate)
        return fallback


def _bind(hint: Any, defining: type, receiver: type) -> Any:
    """Substitute ``receiver`` for ``Self``, and ``defining`` for its predecessor from before a reload."""
    if hint is typing.Self:
        return receiver
    if isinstance(hint, type):
        is_same = (hint.__module__, hint.__qualname__) == (defining.__module__, defining.__qualname__)
        return defining if is_same else hint
    origin, args = typing.get_origin(hint), typing.get_args(hint)
    bound = tuple(_bind(arg, defining, receiver) for arg in args)
    if bound == args:
        return hint
    return functools.reduce(operator.or_, bound) if origin is typing.Union else origin[bound]
