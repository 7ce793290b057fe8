"""Checks positional arguments that land on parameters which a function's key omits.

Given ``orders(session, tenant, page=1)``, the arguments ``(7, 1)`` fit the signature with ``session=7``. If
the caller of ``invalidate`` has left out the session, that key is another tenant's.
"""

import functools
import inspect
from collections.abc import Callable, Collection, Mapping
from typing import Any

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.arguments import has_encoding
from pycluster.client.patterns.cache.keys.passed_connections import annotated_classes, is_connection
from pycluster.client.patterns.cache.keys.signatures import parameter_annotations


class OmittedParameters:
    """The parameters of one function that are not in its key.

    Args:
        function: The function.
        name: Its name, for error messages.
        signature: Its signature.
        keyed: The parameters that its key uses.
    """

    def __init__(
        self, function: Callable[..., Any], name: str, signature: inspect.Signature, keyed: Collection[str]
    ) -> None:
        self._function, self._name = function, name
        self._owner = getattr(function, "__qualname__", "").rpartition(".")[0]
        parameters = signature.parameters.values()
        self._positional = positional = [one for one in parameters if one.kind < one.VAR_POSITIONAL]
        self._is_variadic = any(one.kind is one.VAR_POSITIONAL for one in parameters)
        self._receivers = has_receiver = bool(positional) and positional[0].name in ("self", "cls")
        # A shift loses an argument only if a parameter of the key follows the omitted one.
        in_key = [
            at for at, one in enumerate(parameters) if one.name in keyed and one.kind < one.KEYWORD_ONLY
        ]
        leading = range(has_receiver, max(in_key, default=0))
        self._leading = [at for at in leading if positional[at].name not in keyed]

    @functools.cached_property
    def _classes(self) -> list[tuple[type, ...]]:
        annotations = parameter_annotations(self._function)
        return [annotated_classes(annotations.get(one.name)) for one in self._positional] + [()]

    def check_reference(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Raise UsageError if the caller of ``invalidate`` may have skipped an omitted parameter."""
        if not self._has_free_position(args, kwargs):
            return
        if self._receivers and args and not self._may_be_receiver(args[0]):
            receiver = "class" if self._positional[0].name == "cls" else "instance"
            raise UsageError(
                f"`invalidate`, `key` and `refresh` of {self._name} are not bound to a receiver here; "
                f"pass the {receiver} first"
            )
        for at in self._leading:
            if at < len(args) and not self._belongs_at(at, args[at]) and not self._is_filler(at, args[at]):
                raise UsageError(
                    f"cannot tell whether positional argument {at + 1} of {self._name} is "
                    f"{self._positional[at].name}, which its key omits, or the next parameter; pass the "
                    "arguments by keyword"
                )

    def _may_be_receiver(self, value: Any) -> bool:
        """Return whether a value can be the first argument of a function that starts with `self` or `cls`."""
        if not self._owner or self._owner.endswith("<locals>"):  # not a method
            return True
        if self._positional[0].name == "cls":
            return isinstance(value, type)
        return any(base.__qualname__ == self._owner for base in type(value).__mro__) or not has_encoding(
            value
        )

    def _has_free_position(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> bool:
        """Return whether the signature would accept one more positional argument."""
        if len(args) >= len(self._positional):
            return self._is_variadic
        return self._positional[len(args)].name not in kwargs

    def _belongs_at(self, at: int, value: Any) -> bool:
        """Return whether a value is a connection, or fits its parameter's annotation and not the next one."""
        if is_connection(value):
            return True
        own, following = self._classes[at : at + 2]
        if not isinstance(value, own) or isinstance(value, following):
            return False
        return bool(following) or not has_encoding(value)

    def _is_filler(self, at: int, value: Any) -> bool:
        """Return whether a value cannot be meant for the key, as None or an object without an encoding."""
        if isinstance(value, self._classes[at + 1]):
            return False
        if value is None:
            return all(one.default is not None for one in self._positional[at + 1 : at + 2])
        return not has_encoding(value)
