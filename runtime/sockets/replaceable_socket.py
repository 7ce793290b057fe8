"""A listening Unix socket whose path a successor process may bind while this process still runs."""

import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from pycluster.runtime.sockets.private_socket import listen_privately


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
