"""Unix sockets that only processes of the same user can connect to."""

import os
import socket
from pathlib import Path

LISTEN_BACKLOG = 1_024
OWNER_ONLY_MODE = 0o600


def bind_privately(server: socket.socket, path: Path) -> None:
    """Bind a socket to `path` with owner-only permissions, replacing any existing file. Raises OSError."""
    path.unlink(missing_ok=True)
    # `bind` creates the file with the socket's mode minus the umask, so it is never accessible to others.
    os.fchmod(server.fileno(), OWNER_ONLY_MODE)
    server.bind(os.fspath(path))
    path.chmod(OWNER_ONLY_MODE)


def listen_privately(path: Path) -> socket.socket:
    """Bind a new socket with :func:`bind_privately` and listen on it. Raises OSError."""
    server = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        bind_privately(server, path)
        server.listen(LISTEN_BACKLOG)
    except OSError:
        server.close()
        raise
    return server
