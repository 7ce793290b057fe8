"""The password that a node requires from joining hosts, and uses when it joins."""

from hashlib import sha256

import pytest

from pycluster.supervisor.errors import InputError
from pycluster.supervisor.runner.join_password import (
    PASSWORD_REQUIRED_ERROR,
    PROTECTED_MODE_ERROR,
    derive_join_password,
)


def user(*passwords: str, flags: tuple[str, ...] = ("on",), commands: str = "+@all") -> dict[str, object]:
    hashes = [sha256(password.encode()).hexdigest() for password in passwords]
    return {"flags": list(flags), "passwords": hashes, "commands": commands, "keys": "~*"}


NOPASS_USER = user(flags=("on", "nopass"))


@pytest.mark.parametrize(
    ("settings", "default", "password"),
    [
        ({}, NOPASS_USER, ""),
        ({"requirepass": "a"}, user("a"), "a"),
        ({"requirepass": "a", "primaryauth": "b"}, user("a"), "a"),
        # Only the ACL user's password was changed, not `requirepass`.
        ({"requirepass": "a", "primaryauth": "b"}, user("b"), "b"),
        ({"requirepass": "a", "primaryauth": "b"}, user("a", commands="-@all +get"), "b"),
        ({"primaryauth": "b"}, user(flags=("off",)), "b"),
    ],
)
def test_join_uses_a_password_with_full_access(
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
def test_join_is_refused_without_a_full_access_password(
    settings: dict[str, str], default: dict[str, object]
) -> None:
    with pytest.raises(InputError) as caught:
        derive_join_password(settings, default, "10.0.0.2")
    assert str(caught.value) == PASSWORD_REQUIRED_ERROR


def test_protected_mode_without_password_allows_only_local_join() -> None:
    settings = {"protected-mode": "yes"}
    assert derive_join_password(settings, NOPASS_USER, "127.0.0.1") == ""
    assert derive_join_password(settings, NOPASS_USER, "") == ""
    with pytest.raises(InputError, match="protected mode") as caught:
        derive_join_password(settings, NOPASS_USER, "10.0.0.2")
    assert str(caught.value) == PROTECTED_MODE_ERROR
