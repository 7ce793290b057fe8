"""Detects cached functions whose keys would collide."""

import re
from typing import Any

import attrs

from pycluster.client.errors import UsageError
from pycluster.client.patterns.cache.keys.key_patterns import KeyPattern
from pycluster.client.patterns.cache.keys.naming import FunctionName


@attrs.frozen
class _Fingerprint:
    """The properties that distinguish functions of the same name. Captured objects that are not part
    of the name are compared by the marks, because their calls would replace each other's results.
    """

    source: tuple[str, int] | None
    module_identity: tuple[object, ...]
    captured: dict[str, str]
    inner: Any
    wrappers: tuple[str, ...]

    def describe_difference(self, other: _Fingerprint) -> str:
        """Describe how the two functions differ. Return "" if they do not differ, or if one function
        redefines the other.

        Redefinition is common in notebooks.
        """
        if self.inner is other.inner is not None and self.wrappers != other.wrappers:
            return "their decorators"
        if self.source is None or other.source is None or self.source[0] != other.source[0]:
            return ""
        if any(
            one is not another
            for one, another in zip(self.module_identity, other.module_identity, strict=True)
        ):
            return ""
        if self.source != other.source:
            return "their code"
        return "" if self.captured == other.captured else " and ".join(self.captured | other.captured)


class FunctionRegistry:
    """A registry of one cache's functions that detects key collisions between them."""

    def __init__(self) -> None:
        self._fingerprints: dict[str, _Fingerprint] = {}
        self._templates: dict[str, str] = {}
        self.patterns: dict[str, KeyPattern] = {}
        """The pattern of each key template."""

    def add(self, name: FunctionName) -> None:
        """Register a function. Raises UsageError if its keys would collide with another function's."""
        captured = dict.fromkeys(name.captured, name.marks)
        fingerprint = _Fingerprint(name.source, name.module_identity, captured, name.inner, name.wrappers)
        if differing := self._fingerprints.get(name.text, fingerprint).describe_difference(fingerprint):
            raise UsageError(
                f"two cached functions are named {name.text} but differ in {differing}; give each "
                "an explicit key template with its own prefix and all of its parameters"
            )
        self._fingerprints[name.text] = fingerprint

    def add_template(self, template: str, function: str) -> None:
        """Register a function with a key template. Raises UsageError if another function has its keys."""
        function = function.partition("[")[0]  # strip the captured values
        other = self._templates.setdefault(re.sub(r"{[^{}]*}", "{}", template), function)
        if other != function:
            raise UsageError(
                f"{other} and {function} would return each other's results, because both use the key "
                f"{template!r}; give each its own key, and a common tag if one call must invalidate both"
            )
