"""Parses ``--bind``: the addresses that a server listens on, in redis.conf syntax.

``127.0.0.1 -::1`` lists two addresses. The ``-`` marks the second as optional: it is skipped if unavailable.
"""

import errno
import socket
from typing import NamedTuple

PORT_MAX = 65_535
# The same limit as in Redis.
ADDRESSES_MAX = 16

# Redis's wildcards for all IPv4 and all IPv6 addresses.
_WILDCARDS = {"*": "0.0.0.0", "::*": "::"}
# The errno values from binding to an address or address family that this host does not have.
ADDRESS_UNAVAILABLE_ERRNOS = frozenset({
    errno.EADDRNOTAVAIL,
    errno.EAFNOSUPPORT,
    errno.EPFNOSUPPORT,
    errno.EPROTONOSUPPORT,
    errno.ESOCKTNOSUPPORT,
    errno.ENOPROTOOPT,
})  # fmt: skip


class BindAddress(NamedTuple):
    """A hostname or IP address to listen on. An optional address is skipped if it is unavailable."""

    host: str
    is_optional: bool = False


def parse_bind(text: str) -> tuple[BindAddress, ...]:
    """Parse a ``--bind`` value. Raises ValueError if it has no addresses or too many."""
    addresses = []
    for word in text.split():
        host = word.removeprefix("-")
        addresses.append(BindAddress(_WILDCARDS.get(host, host), word.startswith("-")))
    if not 0 < len(addresses) <= ADDRESSES_MAX:
        raise ValueError(f"expected 1 to {ADDRESSES_MAX} addresses")
    return tuple(addresses)


def main_host(text: str) -> str:
    """Return the main bind address: the first required address, or the first address if all are optional."""
    addresses = parse_bind(text)
    return next((each.host for each in addresses if not each.is_optional), addresses[0].host)


def connect_host(bind_host: str) -> str:
    """Return the address at which this machine reaches a listener: loopback for a wildcard address."""
    return {"0.0.0.0": "127.0.0.1", "*": "127.0.0.1", "::": "::1"}.get(bind_host, bind_host)


def is_loopback(host: str) -> bool:
    """Return whether `host` is a loopback name or address."""
    return host.startswith("127.") or host in ("localhost", "::1")


def resolve_bind(text: str) -> dict[str, bool]:
    """Resolve a ``--bind`` value to a mapping from IP address to whether that address is optional.

    If a hostname resolves to several addresses, all are optional: ``localhost`` often includes ``::1`` even
    when IPv6 is disabled.

    Raises:
        ValueError: see :func:`parse_bind`.
        OSError: a hostname cannot be resolved.
    """
    resolved: dict[str, bool] = {}
    for address in parse_bind(text):
        found = socket.getaddrinfo(address.host, None, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
        hosts = dict.fromkeys(_format_address(each) for *_, each in found)
        for host in hosts:
            resolved.setdefault(host, address.is_optional or len(hosts) > 1)
    return resolved


def _format_address(address: tuple[str, int] | tuple[str, int, int, int] | tuple[int, bytes]) -> str:
    # A link-local address needs its interface, which getaddrinfo returns separately as the scope ID.
    scope_id = address[3] if len(address) == 4 else 0
    return f"{address[0]!s}%{socket.if_indextoname(scope_id)}" if scope_id else str(address[0])


def is_foreign_ip(host: str) -> bool:
    """Whether `host` is an IP address that no interface of this machine has. False for a host name."""
    family = socket.AF_INET6 if ":" in host else socket.AF_INET
    try:
        socket.inet_pton(family, host)
        with socket.socket(family, socket.SOCK_DGRAM) as probe:
            probe.bind((host, 0))
    except OSError as exc:
        return exc.errno == errno.EADDRNOTAVAIL
    return False
