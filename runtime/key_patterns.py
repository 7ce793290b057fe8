"""Patterns of keys, which mean what they do in KEYS and SCAN; does no I/O."""

import re
from collections.abc import Callable


def matcher(pattern: bytes, *others: bytes) -> Callable[[bytes], object]:
    """A function that is true for the keys that any of these patterns of KEYS matches."""
    return re.compile(b"|".join(map(_translated, (pattern, *others))), re.DOTALL).fullmatch


def _translated(pattern: bytes) -> bytes:
    """The regular expression for a pattern."""
    parts: list[bytes] = []
    at = 0
    while at < len(pattern):
        sign = pattern[at : at + 1]
        at += 1
        if sign == b"*":
            # Several in a row mean no more than one, and would take long.
            if parts[-1:] != [b".*"]:
                parts.append(b".*")
        elif sign == b"?":
            parts.append(b".")
        elif sign == b"[":
            part, at = _translated_class(pattern, at)
            parts.append(part)
        else:
            if sign == b"\\" and at < len(pattern):
                sign, at = pattern[at : at + 1], at + 1
            parts.append(re.escape(sign))
    return b"".join(parts)


def _translated_class(pattern: bytes, at: int) -> tuple[bytes, int]:
    """The same for what stands between brackets, and where the pattern goes on; its end closes them too."""
    is_negated = pattern[at : at + 1] == b"^"
    at += is_negated
    ranges: list[bytes] = []
    while at < len(pattern) and pattern[at : at + 1] != b"]":
        if pattern[at : at + 1] == b"\\" and at + 1 < len(pattern):
            at += 1
            ends = [pattern[at]]
        elif pattern[at + 1 : at + 2] == b"-" and at + 2 < len(pattern):
            ends = sorted((pattern[at], pattern[at + 2]))
            at += 2
        else:
            ends = [pattern[at]]
        ranges.append(b"\\x%02x-\\x%02x" % (ends[0], ends[-1]))
        at += 1
    if not ranges:
        return (b"." if is_negated else b"(?!)"), at + 1
    return b"[" + b"^" * is_negated + b"".join(ranges) + b"]", at + 1
