"""Determines which cached function a key belongs to, so that ``clear`` misses none of its results."""

import inspect
import re
import string
import uuid
from collections.abc import Callable, Mapping
from typing import Any, Final

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.signatures import parameter_annotations, signature_of

_INTEGER: Final = "-?[0-9]+"
_UUID: Final = "[0-9a-f-]{36}"
_ANNOTATED: Final = (
    (int, _INTEGER),
    ("int", _INTEGER),
    (uuid.UUID, _UUID),
    ("UUID", _UUID),
    ("uuid.UUID", _UUID),
)


class KeyPattern:
    """The keys that a template can produce, without the cache's prefix.

    Nothing enforces annotations, so they only decide between two functions. With ``id: int``, the template
    ``user:{id}`` covers ``user:all`` unless another function has the more specific template ``user:all``.

    Args:
        template: The key template.
        function: The function, whose annotations the first check evaluates.
        registered: The patterns of the cache's functions, including those that are defined later.
    """

    def __init__(
        self, template: str, function: Callable[..., Any], registered: Mapping[str, KeyPattern]
    ) -> None:
        self._template, self._function, self._registered = template, function, registered
        self._parts = parts = list(string.Formatter().parse(template))
        self._literal_length = sum(len(literal) for literal, *_ in parts)
        possible = "".join(
            re.escape(literal) + ("" if field is None else ".*") for literal, field, *_ in parts
        )
        self._is_possible = re.compile(possible, re.DOTALL).fullmatch
        self._is_expected: Callable[[str], object] = self._compile_expected

    def covers(self, key: str) -> bool:
        """Return whether the function may have stored a result under ``key``."""
        return bool(self._is_possible(key)) and self._other_template(key) is None

    def check(self, key: str) -> None:
        """Raise UsageError if a call has produced a key that :meth:`covers` leaves to another function."""
        if (other := self._other_template(key)) is not None:
            raise UsageError(
                f"key template {self._template!r} produced a key of another function, {other!r}; "
                "pass arguments of the annotated types, or give the functions distinct prefixes"
            )

    def _compile_expected(self, key: str) -> object:
        """Replace ``_is_expected`` with the match of the annotated types, and apply it to ``key``."""
        parameters, annotations = (
            signature_of(self._function).parameters,
            parameter_annotations(self._function),
        )
        expected = ""
        for literal, field, spec, conversion in self._parts:
            expected += re.escape(literal)
            if field is not None:
                expected += (
                    ".*" if spec or conversion else _regex_of(parameters.get(field), annotations.get(field))
                )
        self._is_expected = re.compile(expected, re.DOTALL).fullmatch
        return self._is_expected(key)

    def _other_template(self, key: str) -> str | None:
        if not self._is_expected(key):
            for other in list(self._registered.values()):
                if other._literal_length > self._literal_length and other._is_expected(key):
                    return other._template
        return None


def _regex_of(parameter: inspect.Parameter | None, annotation: Any) -> str:
    """Return a regular expression for the text of the arguments that fit a parameter's annotation."""
    if parameter is None or parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
        return ".*"
    regex = next((regex for known, regex in _ANNOTATED if annotation == known), ".*")
    return (
        regex if parameter.default is parameter.empty else f"(?:{regex}|{re.escape(str(parameter.default))})"
    )
