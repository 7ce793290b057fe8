"""Unix sockets of nodes on this machine, over which a command costs less than over TCP.

A client hears of a node's socket by TCP. Its path may lead elsewhere, as in a container, or to nobody. So the
client looks who listens there before it logs in, and has the node name itself before it says anything else.
"""

from __future__ import annotations

import os
import socket
import struct
from typing import Any, Final, NamedTuple

from pycluster.client.address import Address
from pycluster.client.errors import ConnectionFailedError

QUESTION: Final = ("CLIENT", "UNIXSOCKET")
"""A node answers with the path, the number of the user who listens there, its run id, and the address that it
sees us at. Other servers do not know the command."""

_CREDENTIALS: Final = struct.Struct("3i")


class _Place(NamedTuple):
    path: str
    user: str
    run_id: str


class UnixSockets:
    """The sockets that a client knows of. Thread-safe."""

    def __init__(self) -> None:
        self._places: dict[Address, _Place] = {}

    def connect(self, address: Address) -> socket.socket | None:
        """Connect to the socket of the node at ``address``, without waiting; None: only TCP leads there."""
        place = self._places.get(address)
        if place is None:
            return None
        sock = socket.socket(socket.AF_UNIX)
        sock.setblocking(False)
        if sock.connect_ex(place.path) == 0 and _listening_user(sock) == place.user:
            return sock
        sock.close()
        self.forget(address)
        return None

    def hear(self, address: Address, reply: Any, own_address: str) -> None:
        """Take in a node's answer to :data:`QUESTION`.

        Whoever stands between us and the node, such as a proxy, is not passed over: the node then sees
        another address than ``own_address``.

        Raises:
            ConnectionFailedError: this came over a Unix socket, and not from the node that has named it.
        """
        place, seen_address = _read(reply)
        if own_address.startswith("/"):
            if place is None or place != self._places.get(address):
                raise ConnectionFailedError(address, f"another process listens at {own_address}")
        elif place is not None and seen_address == own_address:
            self._places[address] = place

    def forget(self, address: Address) -> None:
        """Reach this node by TCP, until it names its socket again."""
        self._places.pop(address, None)


def own_address(sock: socket.socket) -> str:
    """Our address on a connection within this machine, which is a path for a Unix socket; else empty."""
    try:
        here, there = sock.getsockname(), sock.getpeername()
    except OSError:  # the other end has closed it already
        return ""
    if sock.family == socket.AF_UNIX:
        return str(there)
    return str(Address(*here[:2])) if there[0] == here[0] or there[0].startswith("127.") else ""


def _listening_user(sock: socket.socket) -> str:
    found = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    _pid, user, _group = _CREDENTIALS.unpack(found)
    return str(user)


def _read(reply: Any) -> tuple[_Place | None, str]:
    """The place that an answer names, and our address; None if it is an error, or names none."""
    elements = reply if isinstance(reply, list) else []
    match [os.fsdecode(each) if isinstance(each, bytes) else str(each) for each in elements]:
        case [path, user, run_id, seen_address, *_]:
            return _Place(path, user, run_id), seen_address
    return None, ""
