"""Requires ``supplied=`` for the decorators below ``cached``, because any of them may add an argument."""

import functools
import types
from collections.abc import Iterator, Sequence
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.hidden_functions import forwarding_targets, hidden_definition
from pycluster.client.patterns.cache.keys.key_errors import ignore_option
from pycluster.client.patterns.cache.keys.naming import TRANSPARENT_PACKAGES, package_of
from pycluster.client.patterns.cache.keys.signatures import signature_of

_ACCEPTED_PACKAGES: Final = (
    *TRANSPARENT_PACKAGES,
    "asgiref",
    "contextlib",
    "functools",
    "pycluster",
    "stamina",
)
"""The packages whose decorators pass arguments on unchanged."""


def check_decorators(
    function: Any, name: str, supplied: Sequence[str] | None, ignore: Sequence[str] | None
) -> None:
    """Raise UsageError if a decorator hides the function, or if ``supplied`` is missing or invalid.

    ``ignore`` is None if the function has a key template.
    """
    *wrappers, inner = layers = list(_layers(function))
    if hidden := hidden_definition(function, layers):
        raise UsageError(
            f"cannot identify the calls of {hidden.__qualname__}, because a decorator hides its parameters "
            "and its code; put `cached` below that decorator, or add `functools.wraps` to the decorator "
            "(`functools.update_wrapper` in a class)"
        )
    if supplied is None:
        unknown = [one for one in wrappers if not _is_accepted(one)]
        if unknown := unknown or ([inner] if forwarding_targets(inner) else []):
            option = "" if ignore is None else f" with {ignore_option([*ignore, 'session'])}"
            code = unknown[0].__code__ if type(unknown[0]) is types.FunctionType else None
            raise UsageError(
                f"cannot identify the calls of {name}, because its decorator "
                f"{code.co_qualname if code else type(unknown[0]).__qualname__} may supply an argument; put "
                "`cached` below that decorator, or declare the parameters that it supplies, as in "
                f'supplied=["session"]{option}, or supplied=[] if it passes all arguments on unchanged'
            )
        return
    for one in supplied:
        if one not in signature_of(function).parameters and one not in signature_of(inner).parameters:
            raise UsageError(f"supplied lists {one!r}, but {name} has no such parameter")


def supplied_error(name: str, used: Sequence[str], ignore: Sequence[str] | None) -> UsageError:
    """Return the error for supplied parameters in a template, or in a default key that has ``ignore``."""
    names = " and ".join(used)
    remedy = f"remove {names} from the templates"
    if ignore is not None:
        remedy = f"pass {ignore_option([*ignore, *used])}"
    return UsageError(
        f"cannot identify the calls of {name} by {names}, which another decorator supplies; put `cached` "
        f"below that decorator, or {remedy} if the result does not depend on {names}"
    )


def _layers(function: Any) -> Iterator[Any]:
    """Yield a function's wrappers, outermost first, and then the function itself."""
    if isinstance(function, types.MethodType):
        yield from _layers(function.__func__)
    elif isinstance(function, functools.partial):
        if hasattr(function, "__wrapped__"):  # its signature does not reflect the bound arguments
            yield function
        yield from _layers(function.func)
    else:
        yield function
        if hasattr(function, "__wrapped__"):
            yield from _layers(function.__wrapped__)


def _is_accepted(wrapper: Any) -> bool:
    if isinstance(wrapper, functools.partial) or getattr(wrapper, "_bound", None):  # these add arguments
        return False
    return package_of(wrapper if type(wrapper) is types.FunctionType else type(wrapper)) in _ACCEPTED_PACKAGES
