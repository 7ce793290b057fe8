"""The message for a rejected login depends on whether a password was given."""

from types import SimpleNamespace

import pytest

from pycluster.client.errors import AuthenticationError
from pycluster.transfer.endpoints import unreachable_message


@pytest.mark.parametrize(
    ("password", "expected"), [(None, "a password is required"), ("typo", "wrong username or password")]
)
def test_missing_password_is_not_called_wrong(password, expected):
    error = SimpleNamespace(causes=[(("127.0.0.1", 6379), AuthenticationError("NOAUTH"))])
    assert expected in unreachable_message("cluster", error, {"password": password})
