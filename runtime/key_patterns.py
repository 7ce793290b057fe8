"""Glob-style key patterns with the semantics of KEYS and SCAN. No I/O."""

import re
from collections.abc import Callable, Iterator


def matcher(pattern: bytes, *others: bytes) -> Callable[[bytes], object]:
    """Return a predicate that is true for keys that match any of the patterns."""
    return re.compile(b"|".join(map(_translated, (pattern, *others))), re.DOTALL).fullmatch


def _translated(pattern: bytes) -> bytes:
    """Translate a pattern to a regular expression that matches in O(len(key) * len(pattern)) time."""
    first, *others = _segments(pattern)
    if not others:
        return first
    *middle, last = others
    # Segments have a fixed length, so the leftmost match of each is always the best. An atomic group keeps
    # the regex engine from trying the later ones.
    return first + b"".join(b"(?>.*?%b)" % segment for segment in middle if segment) + b".*" + last


def _segments(pattern: bytes) -> Iterator[bytes]:
    """Split a pattern at its stars, and yield a regular expression for each segment."""
    parts: list[bytes] = []
    at = 0
    while at < len(pattern):
        sign = pattern[at : at + 1]
        at += 1
        if sign == b"*":
            yield b"".join(parts)
            parts = []
        elif sign == b"?":
            parts.append(b".")
        elif sign == b"[":
            part, at = _translated_class(pattern, at)
            parts.append(part)
        else:
            if sign == b"\\" and at < len(pattern):
                sign, at = pattern[at : at + 1], at + 1
            parts.append(re.escape(sign))
    yield b"".join(parts)


def _translated_class(pattern: bytes, at: int) -> tuple[bytes, int]:
    """Translate a character class. Return its regex and the next index. An unclosed class runs to the end."""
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
