"""Passes listening sockets between processes (SCM_RIGHTS), so that they outlive any one process.

A process that holds the sockets offers them on a Unix socket. Newer processes fetch the listening sockets
from there. No metadata is sent: the receiver can query each socket for its port.
"""

import contextlib
import logging
import os
import socket
import struct
from array import array
from collections.abc import Sequence
from pathlib import Path

lazy import trio

from pycluster.runtime.sockets.replaceable_socket import listening_privately

log = logging.getLogger(__name__)

OFFER_SOCKET_GLOB = "held-*.sock"
"""The glob pattern for these Unix sockets in the cluster directory."""
DESCRIPTORS_MAX = 253
"""The kernel's limit on descriptors per message."""
FETCH_TIMEOUT_S = 1.0
_UCRED = struct.Struct("iII")
"""The kernel's `struct ucred`: pid, uid and gid."""


class UnresponsiveHolderError(Exception):
    """The process `pid` offers sockets at `path`, but does not send them."""

    def __init__(self, path: Path, pid: int) -> None:
        super().__init__(f"process {pid} is not responding at {path}")
        self.path, self.pid = path, pid


def offer_socket_path(directory: Path, holder: str) -> Path:
    """Return the path at which the process `holder` offers its sockets."""
    return directory / OFFER_SOCKET_GLOB.replace("*", holder)


async def offer_sockets(path: Path, descriptors: Sequence[int]) -> None:
    """Send duplicates of the descriptors to every process that connects, until cancelled.

    Raises OSError if it cannot listen on `path`.
    """

    async def send(stream: trio.SocketStream) -> None:
        # The peer may have exited in the meantime.
        with contextlib.suppress(OSError):
            ancillary = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array("i", descriptors))
            await stream.socket.sendmsg([b"\n"], [ancillary])
        await stream.aclose()

    with listening_privately(path) as listener:
        await trio.serve_listeners(send, [trio.SocketListener(trio.socket.from_stdlib_socket(listener))])


def fetch_sockets(path: Path, timeout_s: float = FETCH_TIMEOUT_S) -> list[socket.socket]:
    """Fetch the sockets offered at `path`, or return [] if no process is offering any.

    Raises:
        UnresponsiveHolderError: a process offers sockets, but does not send them within `timeout_s`.
    """
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
        connection.settimeout(timeout_s)
        try:
            connection.connect(os.fspath(path))
            _data, descriptors, _flags, _address = socket.recv_fds(connection, 1, DESCRIPTORS_MAX)
        except TimeoutError as exc:
            credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _UCRED.size)
            raise UnresponsiveHolderError(path, _UCRED.unpack(credentials)[0]) from exc
        except OSError as exc:
            log.debug("no sockets at %s: %s", path, exc)
            return []
    return [socket.socket(fileno=descriptor) for descriptor in descriptors]
