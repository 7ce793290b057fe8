"""A client whose reply is too large for the socket buffers, and that reads it only on request."""

import socket

from support.waiting import WAIT_TIMEOUT_S

LARGE_VALUE = b"x" * (16 << 20)
LARGE_POP_REPLY = b"*2\r\n$4\r\njobs\r\n$%d\r\n%s\r\n" % (len(LARGE_VALUE), LARGE_VALUE)
"""The reply to a ``BRPOP`` that pops `LARGE_VALUE` from the list ``jobs``."""


def start_request(address: tuple[str, int], request: bytes) -> socket.socket:
    """Send `request` on a new connection, and wait until its reply begins to arrive."""
    connection = socket.create_connection(address, WAIT_TIMEOUT_S)
    # An autotuned buffer could hold megabytes of the reply, after which the server may disconnect.
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 1 << 17)
    connection.sendall(request)
    assert connection.recv(1, socket.MSG_PEEK)
    return connection


def read_while_sending(connection: socket.socket, length: int) -> bytes:
    """Read up to `length` bytes, and keep sending input, which makes the kernel reset a closed connection."""
    received = bytearray()
    while len(received) < length and (data := connection.recv(min(1 << 18, length - len(received)))):
        received += data
        if length - len(received) > 1 << 20:
            connection.sendall(b" ")
    return bytes(received)
