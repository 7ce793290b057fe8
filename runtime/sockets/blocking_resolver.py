"""Resolves host names for trio without its worker threads."""

import socket
from typing import Any

import trio


class BlockingResolver(trio.abc.HostnameResolver):
    """A resolver for a command that forks later, because trio's idle threads outlive the event loop."""

    async def getaddrinfo(self, *args: Any, **kwargs: Any) -> Any:
        """Call `socket.getaddrinfo`."""
        return socket.getaddrinfo(*args, **kwargs)

    async def getnameinfo(self, sockaddr: Any, flags: int) -> tuple[str, str]:
        """Call `socket.getnameinfo`."""
        return socket.getnameinfo(sockaddr, flags)
