"""ACL user definitions round-trip between argument lists and setting lines."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.runtime.redis_conf import format_line, parse, settings_of, split_args
from pycluster.runtime.user_lines import USERS, add_user, join_args, lines_of_file, unquote_name, user_line

words = st.text(
    st.characters(min_codepoint=32, max_codepoint=0x17F, exclude_characters="\x7f\xa0"), min_size=1
)


@given(rules=st.lists(words.filter(str.strip), min_size=1, max_size=4))
def test_the_words_of_a_user_come_back_from_its_line(rules: list[str]) -> None:
    assert split_args(user_line(["ada", *rules])) == ["ada", *rules]


@given(name=words.filter(str.strip))
def test_the_name_in_a_line_is_that_of_its_user(name: str) -> None:
    assert unquote_name(join_args([name])) == name


@pytest.mark.parametrize("given_words", [["ada", "on", "~a"], ["ada on ~a"]])
def test_a_user_may_be_one_word_or_several(given_words: list[str]) -> None:
    assert user_line(given_words) == "ada on ~a"


def test_lines_of_a_configuration_file_add_up_and_are_written_as_they_were() -> None:
    text = 'user ada on ">a b"\nuser bob off'
    settings = settings_of(parse(text))
    assert settings == {USERS: add_user('ada on ">a b"', "bob off")}
    assert format_line(USERS, settings[USERS]) == text


def test_an_acl_file_becomes_lines_with_quotes_where_they_are_needed() -> None:
    assert (
        lines_of_file(b'user ada on ~a"b (~x +get)\nuser bob off\n') == 'ada on "~a\\"b" (~x +get)\nbob off'
    )
