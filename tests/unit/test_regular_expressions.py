"""Regular expressions have the same meaning in all supported versions of Python."""

import re

from unit.test_import_layers import MAY_IMPORT, files

POSSESSIVE_GROUP = re.compile(r"(?<!\\)\)(?:[*+?]|\{[0-9,]+\})\+")


def test_no_group_has_a_possessive_quantifier():
    """Before Python 3.11.5, a failed repetition of such a group can consume input. Use an atomic group."""
    paths = (path for package in MAY_IMPORT for path in files(package))
    assert [path for path in paths if POSSESSIVE_GROUP.search(path.read_text(encoding="utf-8"))] == []
