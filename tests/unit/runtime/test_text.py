"""User-supplied text is split only on the separators that servers use, not on Unicode whitespace."""

from pathlib import Path

import pytest

from pycluster.client.commands import info
from pycluster.runtime.parsing.info import parse_info_fields
from pycluster.runtime.parsing.text import split_lines, split_on_spaces
from pycluster.runtime.secret_settings import read_password

UNICODE_SEPARATORS = "a\x0b\x0c\x1c\x85\xa0\u2028\u2029b"


@pytest.mark.parametrize("text", ["", "\n", "a", "a\n", "a\r\n\r\nb", "a\nb\r\n"])
def test_split_lines_matches_splitlines_for_lf_and_crlf(text: str) -> None:
    assert split_lines(text) == text.splitlines()


def test_split_on_spaces_ignores_other_whitespace() -> None:
    assert split_on_spaces(f"user  {UNICODE_SEPARATORS} on") == ["user", UNICODE_SEPARATORS, "on"]


def test_info_error_name_with_unicode_separators_is_not_split() -> None:
    text = f"errorstat_{UNICODE_SEPARATORS}:count=1\r\n"
    assert parse_info_fields(text) == {f"errorstat_{UNICODE_SEPARATORS}": "count=1"}
    assert info.parse(text.encode()) == {f"errorstat_{UNICODE_SEPARATORS}": {"count": 1}}


def test_password_with_unicode_separators_is_not_split(tmp_path: Path) -> None:
    (tmp_path / "password").write_text(f"{UNICODE_SEPARATORS}\nmore")
    assert read_password(tmp_path / "password") == UNICODE_SEPARATORS
