"""Opens listening sockets for protocols in which the client sends first."""

import socket

from pycluster.runtime.bind import ADDRESS_UNAVAILABLE_ERRNOS, resolve_bind

BACKLOG = 65_535
"""The kernel caps this at net.core.somaxconn."""
DEFER_ACCEPT_S = 1
"""The TCP_DEFER_ACCEPT timeout. The kernel holds a connection until the client sends data or this time
passes, so a node's exit does not reset connections that have not yet sent a command.
"""


def open_listeners(bind: str, port: int, *, is_deferred: bool = False) -> list[socket.socket]:
    """Listen on all ``--bind`` addresses, skipping optional addresses that are unavailable.

    With `is_deferred`, the sockets are only bound, and refuse connections until `start_listening`.

    Raises OSError if any other bind fails, or if no address is available.
    """
    opened: list[socket.socket] = []
    error: OSError | None = None
    try:
        for host, is_optional in resolve_bind(bind).items():
            try:
                opened.append(_listen_at(host, port, is_deferred=is_deferred))
            except OSError as exc:
                if not (is_optional and exc.errno in ADDRESS_UNAVAILABLE_ERRNOS):
                    raise
                error = exc
        if not opened and error is not None:
            raise error
    except OSError:
        for each in opened:
            each.close()
        raise
    return opened


def start_listening(server: socket.socket) -> None:
    """Listen on a bound socket, unless it is already listening. Raises OSError."""
    if not _is_listening(server):
        server.listen(BACKLOG)


def stop_listening(server: socket.socket) -> None:
    """Make a TCP socket refuse new connections, even while other processes hold it."""
    if server.family != socket.AF_UNIX and _is_listening(server):
        server.shutdown(socket.SHUT_RD)


def _is_listening(server: socket.socket) -> bool:
    return bool(server.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN))


def _listen_at(host: str, port: int, *, is_deferred: bool) -> socket.socket:
    family, kind, protocol, _name, address = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)[0]
    server = socket.socket(family, kind, protocol)
    try:
        server.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if family == socket.AF_INET6:
            server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
        server.setsockopt(socket.IPPROTO_TCP, socket.TCP_DEFER_ACCEPT, DEFER_ACCEPT_S)
        server.setblocking(False)
        server.bind(address)
        if not is_deferred:
            server.listen(BACKLOG)
    except OSError:
        server.close()
        raise
    return server
