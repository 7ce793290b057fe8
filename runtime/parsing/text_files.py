"""Decodes text files that users supply, in the encodings that editors and Windows shells produce."""

import codecs
from pathlib import Path

# The UTF-32 BOMs come first, because the UTF-32 LE BOM starts with the UTF-16 LE BOM.
_BOMS = (
    (codecs.BOM_UTF32_LE, "utf-32"),
    (codecs.BOM_UTF32_BE, "utf-32"),
    (codecs.BOM_UTF16_LE, "utf-16"),
    (codecs.BOM_UTF16_BE, "utf-16"),
)
_SAMPLE_BYTES = 4_096


class TextEncodingError(ValueError):
    """A file begins as UTF-16 or UTF-32 but is not valid in that encoding."""


def decode_text(data: bytes) -> str:
    """Decode UTF-8, UTF-16 or UTF-32, drop byte-order marks, and convert line endings to LF.

    Bytes that are invalid in UTF-8 are preserved as in command-line arguments (`surrogateescape`).

    Raises:
        TextEncodingError: the file is truncated, or text in another encoding was appended to it.
    """
    encoding = detect_wide_encoding(data)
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


def detect_wide_encoding(data: bytes) -> str:
    """Return the codec name for UTF-16 or UTF-32 text, or "" for any other data."""
    for bom, encoding in _BOMS:
        if data.startswith(bom):
            return encoding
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
