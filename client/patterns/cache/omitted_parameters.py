"""Checks positional arguments that land on parameters which a function's key omits.

Given ``orders(session, tenant, page=1)``, the arguments ``(7, 1)`` fit the signature with ``session=7``. If a
wrapper injects the session, or the caller of ``invalidate`` leaves it out, that key is another tenant's.
"""

import inspect
from collections.abc import Collection, Mapping
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.arguments import encode_argument, has_encoding, is_same_value
from pycluster.client.patterns.cache.passed_connections import (
    annotated_classes,
    is_connection,
    is_connection_class,
)
from pycluster.client.patterns.cache.wrappers import Positions

_CONNECTION_NAMES: Final = frozenset({"session", "db", "conn", "connection", "cursor"})


class OmittedParameters:
    """The parameters of one function that are not in its key.

    Args:
        function: The function's name, for error messages.
        owner: The qualified name of the class or function that defines it, or "".
        signature: Its signature.
        keyed: The parameters that its key uses.
        positions: What its wrappers do with positional arguments.
    """

    def __init__(
        self,
        function: str,
        owner: str,
        signature: inspect.Signature,
        keyed: Collection[str],
        positions: Positions,
    ) -> None:
        self._function, self._positions, self._needs_keywords = function, positions, False
        self._owner, self._needs_proof = owner, False
        parameters = signature.parameters.values()
        self._positional = positional = [one for one in parameters if one.kind < one.VAR_POSITIONAL]
        self._defaults = [
            (one.name, one.default)
            for one in parameters
            if one.name in keyed and one.default is not one.empty
        ]
        self._is_variadic = any(one.kind is one.VAR_POSITIONAL for one in parameters)
        self._classes = [annotated_classes(one.annotation) for one in positional] + [()]
        self._receivers = has_receiver = bool(positional) and positional[0].name in ("self", "cls")
        self._omitted = [
            at for at in range(has_receiver, len(positional)) if positional[at].name not in keyed
        ]
        # A shift loses an argument only if a parameter of the key follows the omitted one.
        in_key = [
            at for at, one in enumerate(parameters) if one.name in keyed and one.kind < one.KEYWORD_ONLY
        ]
        self._leading = self._suspects = [at for at in self._omitted if at < max(in_key, default=0)]

    def require_names(self) -> None:
        """Record that a template or ``ignore`` selects arguments by name, so that any shift matters."""
        self._needs_keywords = self._positions is Positions.SHIFTED
        connections = [
            at
            for at, one in enumerate(self._positional)
            if any(map(is_connection_class, self._classes[at]))
            or (one.annotation is one.empty and one.name in _CONNECTION_NAMES)
        ]
        self._suspects = sorted({*self._leading, *connections})

    def require_exact_names(self) -> None:
        """Record that tags, dependencies or a guard use arguments, which a variant cannot keep apart."""
        self._needs_proof = self._positions is Positions.UNKNOWN

    def check_wrapped_call(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> str:
        """Check a call through a wrapper that may add or remove arguments, and return marks for its variant.

        The marks separate the calls that would have the same key if the wrapper had shifted the arguments.

        Raises:
            UsageError: the wrapper may inject the parameter on which a positional argument has landed.
        """
        self._check_keywords(args)
        if self._suspects and self._has_free_position(args, kwargs):
            for at in self._suspects:
                if at < len(args) and not self._belongs_at(at, args[at]):
                    name = self._positional[at].name
                    raise UsageError(
                        f"cannot tell whether positional argument {at + 1} of {self._function} is {name}, "
                        f"because another decorator may inject {name}; pass the arguments by keyword, or put "
                        "`cached` below that decorator"
                    )
        if self._needs_proof and self._may_be_shifted(args, kwargs):
            raise UsageError(
                f"cannot fill in the tags, dependencies or guard of {self._function} from positional "
                "arguments, because another decorator may inject or remove one; pass them by keyword, or put "
                "`cached` below that decorator"
            )
        marks = ""
        for at in self._omitted:
            if at < len(args) and not self._is_in_place(at, args[at]) and has_encoding(args[at]):
                marks += f"[{at}={''.join(encode_argument(args[at]))}]"
        if 0 < len(args) <= len(self._positional):
            last, default = args[-1], self._positional[len(args) - 1].default
            if type(last) is type(default) and is_same_value(last, default):
                marks += f"[{len(args)}]"
        # A call that omits the argument may get another default from the wrapper.
        for name, default in self._defaults:
            if (
                name in kwargs
                and type(kwargs[name]) is type(default)
                and is_same_value(kwargs[name], default)
            ):
                marks += f"[{name}]"
        return marks

    def check_reference(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> None:
        """Raise UsageError if the caller of ``invalidate`` may have skipped an omitted parameter."""
        self._check_keywords(args)
        if not self._has_free_position(args, kwargs):
            return
        if self._receivers and args and not self._may_be_receiver(args[0]):
            receiver = "class" if self._positional[0].name == "cls" else "instance"
            raise UsageError(
                f"`invalidate`, `key` and `refresh` of {self._function} are not bound to a receiver here; "
                f"pass the {receiver} first"
            )
        for at in self._leading:
            if at < len(args) and not self._belongs_at(at, args[at]) and not self._is_filler(at, args[at]):
                raise UsageError(
                    f"cannot tell whether positional argument {at + 1} of {self._function} is "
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

    def _check_keywords(self, args: tuple[Any, ...]) -> None:
        if self._needs_keywords and len(args) > self._receivers:
            raise UsageError(
                f"cannot name the positional arguments of {self._function}, because another decorator "
                "injects or removes an argument; pass them by keyword, or put `cached` below that decorator"
            )

    def _may_be_shifted(self, args: tuple[Any, ...], kwargs: Mapping[str, Any]) -> bool:
        """Return whether the call would also fit the signature with one argument more or less."""
        last = len(args) - 1
        if last < self._receivers:
            return False
        if last >= len(self._positional):
            return bool(self._positional[self._receivers :])
        is_optional = self._positional[last].default is not inspect.Parameter.empty
        return (is_optional or self._has_free_position(args, kwargs)) and not self._is_in_place(
            last, args[last]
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

    def _is_in_place(self, at: int, value: Any) -> bool:
        """Return whether a value is a connection, or fits its own annotation and neither adjacent one."""
        adjacent = [
            self._classes[other]
            for other in (at - 1, at + 1)
            if self._receivers <= other < len(self._positional)
        ]
        return is_connection(value) or (
            isinstance(value, self._classes[at])
            and all(one and not isinstance(value, one) for one in adjacent)
        )

    def _is_filler(self, at: int, value: Any) -> bool:
        """Return whether a value cannot be meant for the key, as None or an object without an encoding."""
        if isinstance(value, self._classes[at + 1]):
            return False
        if value is None:
            return all(one.default is not None for one in self._positional[at + 1 : at + 2])
        return not has_encoding(value)
