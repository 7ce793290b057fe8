"""`acl set`: applying rules to a user, and errors for invalid rules."""

import pytest

from pycluster.supervisor.configuration.user_rules import apply_user_rules, split_user_args
from pycluster.supervisor.errors import InputError


def test_rules_are_appended_to_existing_rules() -> None:
    settings = {"user": "ada on ~a* +@read", "requirepass": "word"}
    assert "+@read +set" in apply_user_rules(settings, "ada", ["+set"])
    assert apply_user_rules(settings, "default", []).startswith("default on #")
    assert apply_user_rules({}, "default", []).startswith("default on nopass")


def test_name_and_rules_may_share_one_argument() -> None:
    for args in (["ada", "on >secret ~*"], ["ada on >secret ~*"], ["ada", "on", ">secret", "~*"]):
        assert split_user_args(args) == ["ada", "on", ">secret", "~*"]
    for args in (["ada", ">two words"], ["ada", "(+get ~x)"], ["ada"]):
        assert split_user_args(args) == args
    with pytest.raises(InputError, match="Unbalanced quotes"):
        split_user_args(["ada", 'on ">secret'])


@pytest.mark.parametrize(
    ("args", "text"),
    [
        (["carl", "on", "secret"], "carl: Syntax error in rule 2: use '>PASSWORD' for a password"),
        (["carl", "on", "+@raed", "~*"], "in rule 2 (+@raed)"),
        (["on", "carl", ">secret"], "give the user name first"),
        ([">secret", "carl", "on"], "give the user name first"),
    ],
)
def test_invalid_rule_is_identified_without_leaking_password(args: list[str], text: str) -> None:
    with pytest.raises(InputError) as error:
        apply_user_rules({}, args[0], args[1:])
    assert text in str(error.value)
    assert "secret" not in str(error.value)
