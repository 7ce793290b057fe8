"""Parsing of `--bind` addresses."""

import pytest

from pycluster.runtime.bind import BindAddress, main_host, parse_bind, resolve_bind


def test_addresses_use_redis_conf_syntax() -> None:
    assert parse_bind("127.0.0.1 -::1") == (BindAddress("127.0.0.1"), BindAddress("::1", is_optional=True))
    assert parse_bind("* -::*") == (BindAddress("0.0.0.0"), BindAddress("::", is_optional=True))


@pytest.mark.parametrize("text", ["", "  ", "1 " * 17])
def test_zero_or_too_many_addresses_are_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="1 to 16"):
        parse_bind(text)


@pytest.mark.parametrize(
    ("text", "host"), [("::1", "::1"), ("-::1 10.0.0.1", "10.0.0.1"), ("-::1", "::1"), ("*", "0.0.0.0")]
)
def test_main_address_is_the_first_required_bind_address(text: str, host: str) -> None:
    assert main_host(text) == host


def test_duplicate_addresses_are_merged() -> None:
    assert resolve_bind("127.0.0.1 127.0.0.1 -127.0.0.2") == {"127.0.0.1": False, "127.0.0.2": True}
