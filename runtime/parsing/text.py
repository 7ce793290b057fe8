"""Splits server replies and log text on LF, CRLF and spaces only.

``str.splitlines`` and ``str.split`` also split on form feeds, U+0085, U+2028 and other characters, which
users can put into names and error messages.
"""


def split_lines(text: str) -> list[str]:
    """Split text on LF or CRLF. The final line ending is optional."""
    return text.replace("\r\n", "\n").removesuffix("\n").split("\n") if text else []


def split_on_spaces(line: str) -> list[str]:
    """Split a line on spaces, dropping empty fields."""
    return [word for word in line.split(" ") if word]
