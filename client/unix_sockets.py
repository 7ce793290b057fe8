"""Discovers the Unix sockets of nodes on this machine, which are cheaper per command than TCP.

A node advertises its socket path over TCP. For the client, that path may not exist or may lead to another
process, for example in a container. The client therefore checks the listener's user ID before it
authenticates, and verifies the node's identity before it sends application commands.
"""

import os
import socket
import struct
from typing import Any, Final, NamedTuple

from pycluster.client.address import Address
from pycluster.client.errors import ConnectionFailedError

DISCOVERY_COMMAND: Final = ("CLIENT", "UNIXSOCKET")
"""The discovery command. A node replies with its socket path, the user ID of the listener, its run ID and the
client's address as the node sees it. Other servers do not implement this command.
"""

IS_SUPPORTED: Final = hasattr(socket, "AF_UNIX") and hasattr(socket, "SO_PEERCRED")
"""Whether the client can check a listener's user ID. On macOS and Windows it cannot, and always uses TCP."""

_PEERCRED_STRUCT: Final = struct.Struct("3i")


class _SocketInfo(NamedTuple):
    path: str
    user: str
    run_id: str


class UnixSockets:
    """The Unix sockets that nodes have advertised to one client. Thread-safe."""

    def __init__(self) -> None:
        self._sockets: dict[Address, _SocketInfo] = {}

    def connect(self, address: Address) -> socket.socket | None:
        """Connect to the Unix socket of the node at ``address`` without blocking. Returns None to use TCP."""
        info = self._sockets.get(address)
        if info is None:
            return None
        sock = socket.socket(socket.AF_UNIX)
        sock.setblocking(False)
        if sock.connect_ex(info.path) == 0 and _peer_uid(sock) == info.user:
            return sock
        sock.close()
        self.forget(address)
        return None

    def handle_discovery_reply(self, address: Address, reply: Any, own_address: str) -> None:
        """Process a node's reply to :data:`DISCOVERY_COMMAND`: record the node's socket, or verify the socket
        if the client is already connected to it.

        The socket is recorded only if the node sees the client at ``own_address``, so that an intermediary
        such as a proxy is never bypassed.

        Raises:
            ConnectionFailedError: The reply arrived over a Unix socket, but not from the node that advertised
                it.
        """
        info, seen_address = _parse_reply(reply)
        if own_address.startswith("/"):
            if info is None or info != self._sockets.get(address):
                raise ConnectionFailedError(
                    address, f"another process is listening on the node's Unix socket {own_address}"
                )
        elif info is not None and seen_address == own_address:
            self._sockets[address] = info

    def forget(self, address: Address) -> None:
        """Use TCP for this node until it advertises its socket again."""
        self._sockets.pop(address, None)


def own_address(sock: socket.socket) -> str:
    """Return the client's address on a same-machine connection, or an empty string for any other connection.

    For a Unix socket, the address is the socket's path. The string is also empty unless `IS_SUPPORTED`.
    """
    if not IS_SUPPORTED:
        return ""
    try:
        local, peer = sock.getsockname(), sock.getpeername()
    except OSError:  # the peer has already closed the connection
        return ""
    if sock.family == socket.AF_UNIX:
        return str(peer)
    return str(Address(*local[:2])) if peer[0] == local[0] or peer[0].startswith("127.") else ""


def _peer_uid(sock: socket.socket) -> str:
    credentials = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _PEERCRED_STRUCT.size)
    _pid, user, _group = _PEERCRED_STRUCT.unpack(credentials)
    return str(user)


def _parse_reply(reply: Any) -> tuple[_SocketInfo | None, str]:
    """Extract the advertised socket and the client's address from a discovery reply. The socket is None for
    any other reply.
    """
    elements = reply if isinstance(reply, list) else []
    match [os.fsdecode(element) if isinstance(element, bytes) else str(element) for element in elements]:
        case [path, user, run_id, seen_address, *_]:
            return _SocketInfo(path, user, run_id), seen_address
    return None, ""
