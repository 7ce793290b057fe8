"""Infers the format of a Django cache's keys from its key function."""

import functools
import re
from collections.abc import Callable, Sequence
from typing import Any, Final, NamedTuple

from pycluster.client.patterns.steps.scan_deletion import escape_glob

KEY_MARKER: Final = "pyclusterkeymarker"
_VERSION_MARKER: Final = 918_273_645
_LONG_KEY_LENGTH: Final = 2_000
_SAMPLE_KEY_SUFFIXES: Final = ("", " key:with.separators", "k" * _LONG_KEY_LENGTH)
"""One sample for each kind of key that key functions may treat differently: short, with whitespace, and
long.
"""
_HEX_DIGEST_PATTERN: Final = re.compile("[0-9a-f]{16,}")


class KeyPattern(NamedTuple):
    """Recognises a cache's keys in all versions, including the parts of large values.

    Attributes:
        glob: A pattern for SCAN, which may match other keys as well.
        regex: Matches the cache's keys among the results. If it is None, every result matches.
        is_incomplete: Whether other results may be keys of the cache too, because some keys have no
            recognisable form.
    """

    glob: str
    regex: re.Pattern[str] | None = None
    is_incomplete: bool = False

    def matches(self, key: str) -> bool:
        """Return whether a key returned by SCAN belongs to the cache."""
        return self.regex is None or self.regex.fullmatch(key) is not None


@functools.lru_cache(maxsize=64)
def default_key_pattern(prefix: str) -> KeyPattern:
    """Return the pattern of Django's default key function with integer versions, which follow ``prefix``."""
    return infer_key_pattern(lambda key, version: f"{prefix}{version}:{key}", 1)


def infer_key_pattern(make_key: Callable[[str, Any], str], version: Any) -> KeyPattern:
    """Run the key function on sample keys, and generalise its results.

    Where the function embeds key and version unchanged, wildcards replace them. Keys that the function hashes
    or rewrites are recognised by their common prefix, or as bare hexadecimal digests. If neither exists, the
    pattern is incomplete.

    Args:
        make_key: Returns the full key for a key and a version.
        version: The cache's default version.
    """
    kind = str if isinstance(version, str) else int
    versions = (version, kind(1), kind(_VERSION_MARKER))
    pieces = re.split(f"({KEY_MARKER}|{_VERSION_MARKER})", make_key(KEY_MARKER, kind(_VERSION_MARKER)))
    wildcards = {KEY_MARKER: ".*", str(_VERSION_MARKER): r"-?\d+" if isinstance(version, int) else ".*"}
    template = "".join(wildcards.get(piece) or re.escape(piece) for piece in pieces)
    forms, samples = set(), []
    for ending in _SAMPLE_KEY_SUFFIXES:
        keys = [make_key(f"{digit}{ending}", one) for digit in range(10) for one in versions]
        is_embedded = all(map(re.compile(template, re.DOTALL).fullmatch, keys))
        forms.add(f"{template}(?::part:.*)?" if is_embedded else _rewritten_key_regex(keys))
        samples += keys
    glob = escape_glob(_common_prefix(samples)) + "*"
    specific = sorted(form for form in forms if not re.fullmatch(form, "\0"))
    return KeyPattern(glob, re.compile("|".join(specific) or "(?!)", re.DOTALL), len(specific) < len(forms))


def infer_hashed_key_pattern(make_key: Callable[[str], str], prefix: str, suffix: str) -> KeyPattern | None:
    """Return the form of a cache's hashed long keys, or None if the key function embeds long keys unchanged.

    Args:
        make_key: Returns the full key for a key.
        prefix: The text before a short key in its full key.
        suffix: The text after it.
    """
    samples = [letter * _LONG_KEY_LENGTH for letter in "ghijklmnopqrstuvwxyz"]
    keys = [make_key(sample) for sample in samples]
    if keys[0] == prefix + samples[0] + suffix:
        return None
    start = _common_prefix(keys)
    if len(set(map(len, keys))) > 1:
        return KeyPattern(escape_glob(start) + "*")
    columns = ["".join(set(column)) for column in zip(*keys, strict=True)]
    regex = "".join(
        re.escape(column) if len(column) == 1 else "[0-9a-f]" if not column.strip("0123456789abcdef") else "."
        for column in columns
    )
    return KeyPattern(escape_glob(start) + "?" * (len(columns) - len(start)), re.compile(regex, re.DOTALL))


def _common_prefix(keys: Sequence[str]) -> str:
    first, last = min(keys), max(keys)
    return first[: next((index for index, char in enumerate(first) if char != last[index]), len(first))]


def _rewritten_key_regex(keys: Sequence[str]) -> str:
    """Return a regular expression for keys that do not contain the original key and version."""
    prefix = _common_prefix(keys)
    if not prefix and all(_HEX_DIGEST_PATTERN.fullmatch(key) and len(key) == len(keys[0]) for key in keys):
        return f"[0-9a-f]{{{len(keys[0])}}}(?::part:.*)?"
    return f"{re.escape(prefix)}.*"
