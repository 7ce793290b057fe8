"""Escapes characters that would let untrusted text control a terminal or forge a line of output."""

import io
import re
import sys
from typing import Any, TextIO, cast

# C0 controls except tab and newline, DEL, C1 controls, bidirectional controls, Unicode line separators, and
# the surrogates that stand for undecodable bytes.
_CONTROL_CHAR_RANGES = r"\x00-\x08\x0b-\x1f\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069\ud800-\udfff"
_UNSAFE_TEXT_PATTERN = re.compile(f"[{_CONTROL_CHAR_RANGES}]")
_UNSAFE_LINE_PATTERN = re.compile(f"[\n{_CONTROL_CHAR_RANGES}]")


def escape_line(text: str) -> str:
    """Escape control characters, including newlines, as ``\\x1b`` or ``\\u202e``.

    The function is idempotent. It does not change the value of a line of JSON: JSON has no raw C0 controls,
    and all other characters get JSON's own escape.
    """
    return _UNSAFE_LINE_PATTERN.sub(_escape, text)


def escape_text(text: str) -> str:
    """Like :func:`escape_line`, but keep newlines."""
    return _UNSAFE_TEXT_PATTERN.sub(_escape, text)


def escape_standard_streams() -> None:
    """Apply :func:`escape_text` to all text written to standard output and standard error."""
    sys.stdout, sys.stderr = (
        cast(TextIO, _EscapingStream(unwrap_stream(stream))) for stream in (sys.stdout, sys.stderr)
    )


def unwrap_stream(stream: TextIO) -> TextIO:
    """Return the underlying stream, for code that writes its own terminal control sequences."""
    return stream.target if isinstance(stream, _EscapingStream) else stream


class _EscapingStream:
    """A proxy for a text stream. Binary output through ``buffer`` is unchanged."""

    def __init__(self, target: TextIO) -> None:
        if isinstance(target, io.TextIOWrapper) and target.encoding == "ascii":
            # Otherwise click would bypass this proxy, and write UTF-8 to the buffer.
            target.reconfigure(encoding="utf-8")
        self.target = target

    def write(self, text: str) -> int:
        self.target.write(escape_text(text))
        return len(text)

    def __getattr__(self, name: str) -> Any:
        return getattr(self.target, name)


def _escape(found: re.Match[str]) -> str:
    code = ord(found[0])
    return f"\\x{code:02x}" if code < 0x20 else f"\\u{code:04x}"
