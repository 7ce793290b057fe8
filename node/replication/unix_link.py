"""Links between nodes of one host go over Unix sockets, which spares both the work for TCP."""

import os
import socket
import struct
from pathlib import Path

import trio

SEND_BUFFER_BYTES = 4 << 20
"""As much as TCP takes for a peer that reads late. A primary that is killed loses what its socket has not
taken, so where the system allows less (``net.core.wmem_max``), links keep to TCP."""

_CREDENTIALS = struct.Struct("3i")


def open_unix_link(path: Path) -> trio.SocketStream | None:
    """Connect to a node's socket, without waiting; None: its port is the better or only way there."""
    link = socket.socket(socket.AF_UNIX)
    link.setblocking(False)
    link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
    is_roomy = link.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) >= SEND_BUFFER_BYTES
    if is_roomy and link.connect_ex(os.fspath(path)) == 0 and _listening_user(link) == os.geteuid():
        return trio.SocketStream(trio.socket.from_stdlib_socket(link))
    link.close()
    return None


def _listening_user(link: socket.socket) -> int:
    """Another user may have taken the name of the sockets' folder."""
    found = link.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    _pid, user, _group = _CREDENTIALS.unpack(found)
    return int(user)
