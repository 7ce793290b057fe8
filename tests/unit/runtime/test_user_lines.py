"""ACL user definitions round-trip between argument lists and setting lines."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pycluster.runtime.redis_conf import format_line, parse, settings_of, split_args
from pycluster.runtime.user_lines import USERS, add_user, join_args, lines_of_file, unquote_name, user_line

tokens = st.text(
    st.characters(min_codepoint=32, max_codepoint=0x17F, exclude_characters="\x7f\xa0"), min_size=1
)


@given(rules=st.lists(tokens.filter(str.strip), min_size=1, max_size=4))
def test_user_rules_round_trip_through_a_config_line(rules: list[str]) -> None:
    assert split_args(user_line(["ada", *rules])) == ["ada", *rules]


@given(name=tokens.filter(str.strip))
def test_user_name_round_trips_through_quoting(name: str) -> None:
    assert unquote_name(join_args([name])) == name


@pytest.mark.parametrize("user_args", [["ada", "on", "~a"], ["ada on ~a"]])
def test_user_can_be_given_as_one_argument_or_several(user_args: list[str]) -> None:
    assert user_line(user_args) == "ada on ~a"


def test_user_lines_in_config_file_accumulate_and_round_trip() -> None:
    text = 'user ada on ">a b"\nuser bob off'
    settings = settings_of(parse(text))
    assert settings == {USERS: add_user('ada on ">a b"', "bob off")}
    assert format_line(USERS, settings[USERS]) == text


def test_acl_file_is_converted_to_lines_with_minimal_quoting() -> None:
    assert (
        lines_of_file(b'user ada on ~a"b (~x +get)\nuser bob off\n') == 'ada on "~a\\"b" (~x +get)\nbob off'
    )
