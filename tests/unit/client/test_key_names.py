"""Log records and exceptions reveal no secret that is part of a key."""

import pickle
import re

import pytest

from pycluster.client.errors import LockLostError, error_from_reply
from pycluster.client.key_names import describe_key, describe_keys
from pycluster.client.patterns.errors import (
    LoadTimeoutError,
    PendingChangeError,
    RateLimitedError,
    StaleCacheError,
)

SECRET = "zqxwvutsrqponmlkjihgfedcbazyxwvu"


@pytest.mark.parametrize(
    ("key", "prefix"),
    [
        (f":1:django.contrib.sessions.cache{SECRET}", ":1:django.contrib.sessions."),
        (f"blog:2:django.contrib.sessions.cached_db{SECRET}", "blog:2:django.contrib.sessions."),
        (f"session:{SECRET}:data", "session:"),
        (f"{{session:{SECRET}}}:held", "{session:"),
        (f"shop.views.cart:{SECRET}", "shop.views.cart:"),
        (f"{SECRET}:data", ""),
        ("otp:123456:used", "otp:"),
        ("password:hunter:x", "password:"),
        ("user:", ""),
        (b"\xff\n", ""),
        ("\ud800", ""),
        (7, ""),
    ],
)
def test_key_is_named_by_its_prefix_and_a_hash(key: object, prefix: str) -> None:
    assert re.fullmatch(re.escape(prefix) + r"\.\.\.#[0-9a-f]{6}", describe_key(key))


def test_hash_identifies_the_key() -> None:
    assert describe_key("user:7") == describe_key(b"user:7") != describe_key("user:8")
    assert describe_keys(["a"] * 12).endswith(f"{describe_key('a')} and 2 more")


@pytest.mark.parametrize(
    "error",
    [
        LockLostError(SECRET, "was lost"),
        LoadTimeoutError(SECRET, 1),
        PendingChangeError(SECRET),
        RateLimitedError(f"login:{SECRET}", 1),
        StaleCacheError([SECRET], OSError()),
        error_from_reply(f"ERR unknown command 'GETORLOCK', with args beginning with: '{SECRET}' 'x' "),
        error_from_reply(f"NOGROUP No such key '{SECRET}' or consumer group 'g'"),
        error_from_reply(f"NOGROUP No such consumer group 'g' for key name '{SECRET}'"),
        error_from_reply(f"NOPERM User u has no permissions to access the '{SECRET}' key"),
    ],
    ids=lambda error: type(error).__name__,
)
def test_exception_has_the_whole_key_only_in_an_attribute(error: Exception) -> None:
    for one in (error, pickle.loads(pickle.dumps(error))):
        assert SECRET not in f"{one} {one!r}"
        assert SECRET in str(vars(one))
