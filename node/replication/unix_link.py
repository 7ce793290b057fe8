"""Links between nodes on the same host use Unix sockets, which avoids the TCP overhead."""

import json
import os
import socket
from pathlib import Path

import attrs
import trio

from pycluster.cluster.view import NodeId
from pycluster.runtime.sockets.client_sockets import listening_pid

SEND_BUFFER_BYTES = 4 << 20
"""Matches what TCP buffers for a slow reader. A killed primary loses whatever its socket has not accepted, so
links fall back to TCP if ``net.core.wmem_max`` is lower.
"""


@attrs.frozen(kw_only=True)
class LocalPeer:
    """A node that may be on this host, located through its process record and its Unix socket."""

    node_id: NodeId
    record: Path
    socket_path: Path

    @property
    def pid(self) -> int | None:
        """The node's pid, or None if this host has no record of it. Different hosts may have the same address
        and ports.
        """
        try:
            record = json.loads(self.record.read_bytes())
            return int(record["pid"]) if record["node_id"] == self.node_id else None
        except OSError, ValueError, KeyError, TypeError:
            return None

    def connect(self) -> trio.SocketStream | None:
        """Connect to the node's Unix socket without blocking. Return None if TCP should be used instead."""
        link = socket.socket(socket.AF_UNIX)
        link.setblocking(False)
        link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
        has_large_buffer = link.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) >= SEND_BUFFER_BYTES
        # Verify the listener's pid: the socket may belong to another process, such as an earlier cluster in
        # this directory.
        if (
            has_large_buffer
            and link.connect_ex(os.fspath(self.socket_path)) == 0
            and listening_pid(link) == self.pid
        ):
            return trio.SocketStream(trio.socket.from_stdlib_socket(link))
        link.close()
        return None
