"""Text of servers and logs, cut as they mean it.

``str.splitlines`` and ``str.split`` also cut at form feeds, U+0085, U+2028 and more, which users can put into
names and errors.
"""


def lines_of(text: str) -> list[str]:
    """The lines of a text, which end with LF or CR LF; the last one may lack that."""
    return text.replace("\r\n", "\n").removesuffix("\n").split("\n") if text else []


def words_of(line: str) -> list[str]:
    """What stands between the spaces of a line."""
    return [word for word in line.split(" ") if word]
