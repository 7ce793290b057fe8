"""Links between nodes of one host go over Unix sockets, which spares both the work for TCP."""

import json
import os
import socket
from pathlib import Path

import attrs
import trio

from pycluster.cluster.view import NodeId
from pycluster.runtime.client_sockets import listening_pid

SEND_BUFFER_BYTES = 4 << 20
"""As much as TCP takes for a peer that reads late. A primary that is killed loses what its socket has not
taken, so where the system allows less (``net.core.wmem_max``), links keep to TCP."""


@attrs.frozen(kw_only=True)
class Neighbour:
    """A node as it is found if it is on this host: by the record of its process, and by its socket."""

    node_id: NodeId
    record: Path
    socket_path: Path

    @property
    def pid(self) -> int | None:
        """Its process; None if this host has no record of one. Hosts may have the same address and ports."""
        try:
            record = json.loads(self.record.read_bytes())
            return int(record["pid"]) if record["node_id"] == self.node_id else None
        except (OSError, ValueError, KeyError, TypeError):
            return None

    def connect(self) -> trio.SocketStream | None:
        """Connect to its socket, without waiting; None: its port is the better or only way there."""
        link = socket.socket(socket.AF_UNIX)
        link.setblocking(False)
        link.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, SEND_BUFFER_BYTES)
        is_roomy = link.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF) >= SEND_BUFFER_BYTES
        # Anybody may have taken the name, such as a cluster whose directory was here before.
        if is_roomy and link.connect_ex(os.fspath(self.socket_path)) == 0 and listening_pid(link) == self.pid:
            return trio.SocketStream(trio.socket.from_stdlib_socket(link))
        link.close()
        return None
