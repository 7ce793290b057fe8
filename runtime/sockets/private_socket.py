"""Unix sockets that only processes of the same user can connect to."""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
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


@contextmanager
def listening_privately(path: Path) -> Iterator[socket.socket]:
    """Listen on `path` during the block, and then remove it unless another process has bound it since."""
    with listen_privately(path) as server:
        bound = path.stat()
        try:
            yield server
        finally:
            with suppress(FileNotFoundError):
                if os.path.samestat(path.stat(), bound):
                    path.unlink()
