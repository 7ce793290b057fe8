"""The rules for backslashes in PostgreSQL's string literals, which decide where a string ends."""

import re
from typing import Final

# A string continues after whitespace with a line break, and its further parts keep the escapes of the first.
_CONTINUATION: Final = r"(?:[ \t\f\v]|--[^\n\r]*+)*+[\n\r](?:[ \t\n\r\f\v]|--[^\n\r]*+)*+"
_WITH_ESCAPES: Final = r"'(?:[^'\\]++|\\.|'')*+'"
ESCAPE_STRING: Final = rf"[eE]{_WITH_ESCAPES}(?:{_CONTINUATION}{_WITH_ESCAPES})*+"
"""The pattern of an ``E''`` string. It requires ``re.DOTALL``."""

_LETTER: Final = r"A-Za-z_\x80-\U0010ffff"
_FIND_NONCONFORMING_TOKENS: Final = re.compile(
    rf"""
      --[^\n\r]* | /\*(?:(?!/\*).)*?\*/ | {ESCAPE_STRING} | "[^"]*+" | [{_LETTER}][{_LETTER}0-9$]*+
    | \$(?P<tag>(?:[{_LETTER}][{_LETTER}0-9]*)?)\$.*?\$(?P=tag)\$
    | (?P<string> {_WITH_ESCAPES} ) | (?P<nested> /\* ) | (?P<invalid> ['"\\] | \$(?![0-9]) )
    """,
    re.VERBOSE | re.DOTALL,
).finditer
_MATCH_CONFORMING_STRING: Final = re.compile(r"'(?:[^']++|'')*+'").fullmatch


def has_ambiguous_string(sql: str) -> bool:
    """Return whether ``standard_conforming_strings=off`` would move the end of a string in a valid statement.

    With that setting, a backslash escapes a quote in every string. Text such as ``LIKE a ESCAPE '\\'`` is
    then a syntax error, so it has only one meaning.
    """
    if "\\'" not in sql:
        return False
    is_ambiguous = False
    for match in _FIND_NONCONFORMING_TOKENS(sql):
        if match["invalid"]:
            return False
        if match["nested"]:
            return True
        if match["string"] and not _MATCH_CONFORMING_STRING(match["string"]):
            is_ambiguous = True
    return is_ambiguous
