"""Formatting of names and suggestions in error messages."""

from pycluster.supervisor.wording import did_you_mean_suffix, join_truncated, join_with_and


def test_only_similar_name_is_suggested() -> None:
    assert did_you_mean_suffix("statsu", ["up", "status"]) == "; did you mean status?"
    assert did_you_mean_suffix("dance", ["up", "status"]) == ""


def test_long_name_list_is_truncated() -> None:
    assert join_truncated(["1", "2"]) == "1, 2"
    assert join_truncated([str(number) for number in range(1_000)]) == "0, 1, 2, 3, 4, 5, 6, 7, ..."


def test_names_are_joined_with_and() -> None:
    assert join_with_and(["1"]) == "1"
    assert join_with_and(["1", "2", "3"]) == "1, 2 and 3"
    assert join_with_and([str(number) for number in range(1_000)]).endswith(", ...")
