"""The address at which clients reach a node."""

from typing import NamedTuple

HOST_DEFAULT = "127.0.0.1"
PORT_DEFAULT = 6379

UNKNOWN_HOST = "?"
"""The placeholder host that servers report for a node whose address is unknown."""


class Address(NamedTuple):
    """A node's host and port. This is a tuple for speed: every command uses it as a key to find its pool."""

    host: str
    port: int

    @classmethod
    def parse(cls, text: str, *, host_default: str = "") -> Address:
        """Parse ``host:port``, ``host``, ``[v6]:port``, or the ``:port`` form that servers may use in
        redirects.

        Args:
            text: An address from a URL, a seed list, or a MOVED or ASK error.
            host_default: The host to use if ``text`` has none, such as the server that sent the redirect.

        Raises:
            ValueError: The port is not a number from 1 to 65535, or the host is missing.
        """
        if text.startswith("["):
            host, bracket, rest = text[1:].partition("]")
            if not bracket or (rest and not rest.startswith(":")):
                raise ValueError(f"{text!r} has no closing bracket before its port")
            port_text = rest[1:]
        else:
            # The last colon separates the port: servers write IPv6 addresses in redirects without brackets.
            host, colon, port_text = text.rpartition(":")
            if not colon:
                host, port_text = text, ""
        if port_text and not (port_text.isascii() and port_text.isdigit()):
            raise ValueError(f"{port_text!r} in {text!r} is not a port")
        port = int(port_text) if port_text else PORT_DEFAULT
        host = host or host_default
        if not host or not 0 < port < 65_536:
            raise ValueError(f"{text!r} is not a valid HOST:PORT address")
        return cls(host, port)

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"
