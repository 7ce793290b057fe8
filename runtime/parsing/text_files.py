"""Decodes text files that users supply, in the encodings that editors and Windows shells produce."""

import codecs
from pathlib import Path

_SAMPLE_BYTES = 4_096


class TextEncodingError(ValueError):
    """A file is neither UTF-8 nor valid UTF-16."""


def decode_text(data: bytes) -> str:
    """Decode UTF-8 or UTF-16, drop byte-order marks, and convert line endings to LF.

    Bytes that are invalid in UTF-8 are preserved as in command-line arguments (`surrogateescape`).

    Raises:
        TextEncodingError: the file is UTF-32, is truncated, or mixes encodings.
    """
    if data.startswith((codecs.BOM_UTF32_LE, codecs.BOM_UTF32_BE)):
        raise TextEncodingError("the file is encoded as UTF-32; save it as UTF-8")
    encoding = _detect_utf16(data)
    try:
        text = data.decode(encoding) if encoding else data.decode("utf-8", "surrogateescape")
    except UnicodeDecodeError:
        text = None
    # A line appended by `echo >>` ends with a single-byte LF, which may combine with an adjacent byte into a
    # valid character.
    if text is None or (encoding and data.endswith(b"\n") and not text.endswith("\n")):
        raise TextEncodingError(
            f"the file begins as {encoding.upper()} but is truncated or mixes encodings; save it as UTF-8"
        )
    # Concatenated files have a BOM at the start of each part.
    text = text.lstrip("\ufeff").replace("\n\ufeff", "\n")
    return text.replace("\r\n", "\n") if "\n" in text else text.replace("\r", "\n")


def _detect_utf16(data: bytes) -> str:
    """Return the codec name for UTF-16 text, or "" for any other data."""
    if data.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return "utf-16"
    # Without a BOM, UTF-16 is recognisable by its ASCII characters: every second byte is zero.
    sample = data[:_SAMPLE_BYTES]
    even, odd = sample[::2].count(0), sample[1::2].count(0)
    if 4 * max(even, odd) > len(sample) and 4 * min(even, odd) < max(even, odd):
        return "utf-16-be" if even > odd else "utf-16-le"
    return ""


def expand_include(directory: Path, pattern: str) -> list[Path]:
    """Return the files for an ``include``: the sorted matches of a glob pattern, or the single named file."""
    if not any(character in pattern for character in "*?["):
        return [directory / pattern]
    base = Path("/") if pattern.startswith("/") else directory
    return sorted(base.glob(pattern.lstrip("/")))
