"""Determines which cached function a key belongs to, so that ``clear`` misses none of its results."""

import inspect
import re
import string
import uuid
from collections.abc import Mapping
from typing import Final

from pycluster.client.errors import UsageError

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
        signature: The signature of the function.
        registered: The patterns of the cache's functions, including those that are defined later.
    """

    def __init__(
        self, template: str, signature: inspect.Signature, registered: Mapping[str, KeyPattern]
    ) -> None:
        self._template, self._registered, self._literal_length = template, registered, 0
        possible = expected = ""
        for literal, field, spec, conversion in string.Formatter().parse(template):
            self._literal_length += len(literal)
            possible += re.escape(literal)
            expected += re.escape(literal)
            if field is not None:
                possible += ".*"
                expected += ".*" if spec or conversion else _regex_of(signature.parameters.get(field))
        self._is_possible = re.compile(possible, re.DOTALL).fullmatch
        self._is_expected = re.compile(expected, re.DOTALL).fullmatch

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

    def _other_template(self, key: str) -> str | None:
        if not self._is_expected(key):
            for other in list(self._registered.values()):
                if other._literal_length > self._literal_length and other._is_expected(key):
                    return other._template
        return None


def _regex_of(parameter: inspect.Parameter | None) -> str:
    """Return a regular expression for the text of the arguments that fit a parameter's annotation."""
    if parameter is None or parameter.kind in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
        return ".*"
    regex = next((regex for annotation, regex in _ANNOTATED if parameter.annotation == annotation), ".*")
    return (
        regex if parameter.default is parameter.empty else f"(?:{regex}|{re.escape(str(parameter.default))})"
    )
