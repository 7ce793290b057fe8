"""Derives the glob pattern of a Django cache's keys from its key function."""

from __future__ import annotations

import re
from collections.abc import Callable
from os.path import commonprefix
from typing import Any, Final

_KEY_MARKER: Final = "pyclusterkeymarker"
_VERSION_MARKER: Final = 918_273_645
_SAMPLE_KEYS: Final = (*"0123456789", "a key:with.separators", "k" * 2_000)
"""Includes the keys that key functions often hash or rewrite: long ones, and those with whitespace."""


def key_pattern(make_key: Callable[[str, Any], str], version: Any) -> str:
    """Return a glob pattern that matches a cache's keys in all versions, including the parts of large values.

    If the key function embeds key and version unchanged, wildcards replace them. Otherwise, as when it hashes
    keys, the pattern is the common prefix of its results, which may be empty.

    Args:
        make_key: Returns the full key for a key and a version.
        version: The cache's default version.
    """
    other_version = str(_VERSION_MARKER) if isinstance(version, str) else _VERSION_MARKER
    samples = [make_key(key, one) for key in _SAMPLE_KEYS for one in (version, other_version)]
    literals = re.split(f"{_KEY_MARKER}|{_VERSION_MARKER}", make_key(_KEY_MARKER, other_version))
    template = re.compile(".*".join(map(re.escape, literals)), re.DOTALL)
    if not all(map(template.fullmatch, samples)):
        literals = [commonprefix(samples)]  # noqa: RUF071  these are keys, not paths
    return "*".join(map(escaped, literals)) + "*"


def escaped(text: str) -> str:
    """The pattern that matches exactly this text."""
    return "".join(f"\\{character}" if character in "*?[]^\\" else character for character in text)
