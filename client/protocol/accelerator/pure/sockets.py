"""A blocking ``recv`` that returns when a signal interrupts it. Linux only.

``socket.recv`` repeats an interrupted call, which restarts ``SO_RCVTIMEO``, so frequent signals would block
it forever. A `poll` before each receive would avoid that too, but adds a system call to every command.
"""

import errno
import functools
import os
import socket
from collections.abc import Callable
from typing import Any, Final

from pycluster.client.forks import defer_forks

RECEIVE_BYTES: Final = 65_536
"""Maximum number of bytes per `recv` call."""
SPARE_BUFFERS_MAX: Final = 16

type BlockingRecv = Callable[[socket.socket], bytes]
"""Like ``socket.recv``, but raises BlockingIOError after a signal, as it does after the timeout."""


@functools.cache
def load_blocking_recv() -> BlockingRecv | None:
    """Return the function, or None if this interpreter cannot call the C library."""
    try:
        with defer_forks():
            import ctypes

        # The result fits the default type, `int`. Declared argument types would slow down each call.
        c_recv = ctypes.CDLL(None, use_errno=True).recv
    except ImportError, OSError, AttributeError:
        return None
    size = ctypes.c_size_t(RECEIVE_BYTES)
    spare_buffers: list[Any] = []

    def recv(sock: socket.socket) -> bytes:
        try:
            buffer = spare_buffers.pop()
        except IndexError:
            buffer = ctypes.create_string_buffer(RECEIVE_BYTES)
        count = c_recv(sock.fileno(), buffer, size, 0)
        code = ctypes.get_errno() if count < 0 else 0
        data: bytes = b"" if code else buffer[:count]
        if len(spare_buffers) < SPARE_BUFFERS_MAX:
            spare_buffers.append(buffer)
        if code:
            raise OSError(errno.EAGAIN if code == errno.EINTR else code, os.strerror(code))
        return data

    return recv


def accelerate_transport[T](transport: T) -> T:
    """Return an object whose ``send`` methods behave like those of the given ``Transport``."""
    return transport
