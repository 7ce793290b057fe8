import pytest

from pycluster.client.address import Address


@pytest.mark.parametrize(
    ("text", "address"),
    [
        ("127.0.0.1:7000", ("127.0.0.1", 7000)),
        ("cache.example", ("cache.example", 6379)),
        ("[::1]:7001", ("::1", 7001)),
        ("[::1]", ("::1", 6379)),
        ("fe80::1:7002", ("fe80::1", 7002)),  # the form that servers use in redirects
    ],
)
def test_all_common_address_forms_are_parsed(text: str, address: tuple[str, int]) -> None:
    assert Address.parse(text) == address


def test_missing_host_uses_the_default_host() -> None:
    assert Address.parse(":7001", host_default="10.0.0.5") == ("10.0.0.5", 7001)


@pytest.mark.parametrize("text", ["", ":7000", "host:0", "host:65536", "host:port", "host:-1", "[::1:70"])
def test_invalid_address_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match=r"HOST:PORT|not a port|bracket"):
        Address.parse(text)


def test_ipv6_address_is_formatted_with_brackets_and_round_trips() -> None:
    address = Address("::1", 7000)
    assert str(address) == "[::1]:7000"
    assert Address.parse(str(address)) == address
