"""A listening Unix socket whose path a successor process may bind while this process still runs."""

import os
import socket
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path

from pycluster.runtime.sockets.private_socket import listen_privately


@contextmanager
def listening_privately(path: Path) -> Iterator[socket.socket]:
    """Listen on `path` during the block, and then remove it unless another process has bound it since."""
    with _listen_with_new_inode(path) as server:
        bound = path.stat()
        try:
            yield server
        finally:
            with suppress(FileNotFoundError):
                if os.path.samestat(path.stat(), bound):
                    path.unlink()


def _listen_with_new_inode(path: Path) -> socket.socket:
    """Keep the old file open meanwhile. If its inode were reused, the predecessor would remove our socket."""
    with ExitStack() as stack:
        with suppress(FileNotFoundError):
            stack.callback(os.close, os.open(path, os.O_PATH | os.O_NOFOLLOW))
        return listen_privately(path)
