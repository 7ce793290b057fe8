"""The password that a node requires from joining hosts, and uses when it joins."""

from hashlib import sha256

import pytest

from pycluster.supervisor.errors import InputError
from pycluster.supervisor.supervision.join_password import NO_PASSWORD, PROTECTED, derive_join_password


def user(*passwords: str, flags: tuple[str, ...] = ("on",), commands: str = "+@all") -> dict[str, object]:
    hashes = [sha256(password.encode()).hexdigest() for password in passwords]
    return {"flags": list(flags), "passwords": hashes, "commands": commands, "keys": "~*"}


OPEN = user(flags=("on", "nopass"))


@pytest.mark.parametrize(
    ("settings", "default", "password"),
    [
        ({}, OPEN, ""),
        ({"requirepass": "a"}, user("a"), "a"),
        ({"requirepass": "a", "primaryauth": "b"}, user("a"), "a"),
        # Only the ACL user's password was changed, not `requirepass`.
        ({"requirepass": "a", "primaryauth": "b"}, user("b"), "b"),
        ({"requirepass": "a", "primaryauth": "b"}, user("a", commands="-@all +get"), "b"),
        ({"primaryauth": "b"}, user(flags=("off",)), "b"),
    ],
)
def test_the_password_is_one_by_which_everything_is_allowed(
    settings: dict[str, str], default: dict[str, object], password: str
) -> None:
    assert derive_join_password(settings, default, "10.0.0.2") == password


@pytest.mark.parametrize(
    ("settings", "default"),
    [
        ({"requirepass": "a"}, user("a", commands="-@all +get")),
        ({"requirepass": "a", "primaryauth": "a"}, user("a", commands="-@all +get")),
        ({}, user(flags=("on", "nopass"), commands="-@all +get")),
        ({}, user("a")),
    ],
)
def test_who_may_do_less_lets_nobody_join(settings: dict[str, str], default: dict[str, object]) -> None:
    with pytest.raises(InputError) as caught:
        derive_join_password(settings, default, "10.0.0.2")
    assert str(caught.value) == NO_PASSWORD


def test_a_protected_node_without_a_password_is_joined_from_its_own_host() -> None:
    settings = {"protected-mode": "yes"}
    assert derive_join_password(settings, OPEN, "127.0.0.1") == ""
    assert derive_join_password(settings, OPEN, "") == ""
    with pytest.raises(InputError, match="protected mode") as caught:
        derive_join_password(settings, OPEN, "10.0.0.2")
    assert str(caught.value) == PROTECTED
