"""Glob-style key patterns with the semantics of KEYS and SCAN. No I/O."""

import re
from collections.abc import Callable, Iterator


def compile_matcher(pattern: bytes, *others: bytes) -> Callable[[bytes], object]:
    """Return a predicate that is true for keys that match any of the patterns."""
    return re.compile(b"|".join(map(_translate, (pattern, *others))), re.DOTALL).fullmatch


def _translate(pattern: bytes) -> bytes:
    """Translate a pattern to a regular expression that matches in O(len(key) * len(pattern)) time."""
    first, *others = _translate_segments(pattern)
    if not others:
        return first
    *middle, last = others
    # Segments have a fixed length, so the leftmost match of each segment is always the best. An atomic group
    # keeps the regex engine from trying later matches.
    return first + b"".join(b"(?>.*?%b)" % segment for segment in middle if segment) + b".*" + last


def _translate_segments(pattern: bytes) -> Iterator[bytes]:
    """Split a pattern at its stars, and yield a regular expression for each segment."""
    parts: list[bytes] = []
    index = 0
    while index < len(pattern):
        char = pattern[index : index + 1]
        index += 1
        if char == b"*":
            yield b"".join(parts)
            parts = []
        elif char == b"?":
            parts.append(b".")
        elif char == b"[":
            part, index = _translate_class(pattern, index)
            parts.append(part)
        else:
            if char == b"\\" and index < len(pattern):
                char, index = pattern[index : index + 1], index + 1
            parts.append(re.escape(char))
    yield b"".join(parts)


def _translate_class(pattern: bytes, index: int) -> tuple[bytes, int]:
    """Translate a character class. Return its regex and the next index. An unclosed class runs to the end."""
    is_negated = pattern[index : index + 1] == b"^"
    index += is_negated
    ranges: list[bytes] = []
    while index < len(pattern) and pattern[index : index + 1] != b"]":
        if pattern[index : index + 1] == b"\\" and index + 1 < len(pattern):
            index += 1
            bounds = [pattern[index]]
        elif pattern[index + 1 : index + 2] == b"-" and index + 2 < len(pattern):
            bounds = sorted((pattern[index], pattern[index + 2]))
            index += 2
        else:
            bounds = [pattern[index]]
        ranges.append(b"\\x%02x-\\x%02x" % (bounds[0], bounds[-1]))
        index += 1
    if not ranges:
        return (b"." if is_negated else b"(?!)"), index + 1
    return b"[" + b"^" * is_negated + b"".join(ranges) + b"]", index + 1
