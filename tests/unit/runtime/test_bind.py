"""Parsing of `--bind` addresses."""

import pytest

from pycluster.runtime.bind import BindAddress, main_host, parse_bind, resolve_bind


def test_addresses_are_read_as_in_redis_conf() -> None:
    assert parse_bind("127.0.0.1 -::1") == (BindAddress("127.0.0.1"), BindAddress("::1", is_optional=True))
    assert parse_bind("* -::*") == (BindAddress("0.0.0.0"), BindAddress("::", is_optional=True))


@pytest.mark.parametrize("text", ["", "  ", "1 " * 17])
def test_none_and_too_many_are_refused(text: str) -> None:
    with pytest.raises(ValueError, match="1 to 16"):
        parse_bind(text)


@pytest.mark.parametrize(
    ("text", "host"), [("::1", "::1"), ("-::1 10.0.0.1", "10.0.0.1"), ("-::1", "::1"), ("*", "0.0.0.0")]
)
def test_one_address_that_is_there_stands_for_all(text: str, host: str) -> None:
    assert main_host(text) == host


def test_an_address_given_twice_is_one() -> None:
    assert resolve_bind("127.0.0.1 127.0.0.1 -127.0.0.2") == {"127.0.0.1": False, "127.0.0.2": True}
