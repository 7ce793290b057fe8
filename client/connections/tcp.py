"""TCP options, and the detection of a peer that has become unreachable.

A partition closes no connections, and both ends double their retransmission timeout while it lasts. A
connection that survived a long partition would therefore stay silent long after the network had recovered.
The client instead drops a connection that it is waiting on once the peer's kernel stops acknowledging. That
kernel also acknowledges for a busy or suspended process, so a slow command is not affected. A connection
survives any blackout that is shorter than ``connect_timeout_s``.
"""

import contextlib
import errno
import math
import socket
import struct
import sys
from typing import Final

if sys.platform == "linux":
    import fcntl
    import termios

DONT_WAIT: Final[int] = getattr(socket, "MSG_DONTWAIT", 0)
CAN_MIX_BLOCKING_CALLS: Final = sys.platform == "linux" and DONT_WAIT != 0
"""Whether ``DONT_WAIT`` makes any call on a blocking socket non-blocking. macOS ignores it for ``send``."""

IDLE_KEEPALIVE: Final = (60, 15, 3)
"""The seconds before the first probe and between probes, and the unanswered probes that drop a connection.

Firewalls drop idle connections, some after four minutes.
"""
BLACKOUT_S_MAX: Final = 60

REACHABILITY_CHECK_MS: Final = 1_000
"""How long a connection waits for data before each reachability check."""
RETRANSMISSIONS_MIN: Final = 4
"""On a LAN, retransmission ``n`` is sent ``(2**n - 1) / 5`` seconds after the data, so this one after 3 s."""
UNREACHABLE_ERRORS: Final = (errno.ETIMEDOUT, errno.EHOSTUNREACH, errno.ENETUNREACH, errno.ENETRESET)
"""The errors with which the kernel drops a connection to an unreachable peer."""

_KEEPALIVE_OPTIONS: Final = (
    getattr(socket, "TCP_KEEPIDLE", None) or getattr(socket, "TCP_KEEPALIVE", None),  # the name on macOS
    getattr(socket, "TCP_KEEPINTVL", None),
    getattr(socket, "TCP_KEEPCNT", None),
)
_TCP_INFO: Final = getattr(socket, "TCP_INFO", None) if sys.platform == "linux" else None


def is_tcp(sock: socket.socket) -> bool:
    """Return whether ``sock`` is a TCP socket rather than a Unix socket."""
    return sock.family in (socket.AF_INET, socket.AF_INET6)


def set_options(sock: socket.socket) -> None:
    """Set the options of a new TCP connection."""
    _set_option(sock, socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    _set_option(sock, socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    set_keepalive(sock, IDLE_KEEPALIVE)


def start_probing(sock: socket.socket, blackout_s: float) -> None:
    """Probe every second, so that the kernel drops the connection after ``blackout_s`` plus 3 s."""
    set_keepalive(sock, (1, 1, math.ceil(blackout_s) + 2))


def set_keepalive(sock: socket.socket, values: tuple[int, int, int]) -> None:
    """Set the values that ``IDLE_KEEPALIVE`` describes, as far as the operating system supports them."""
    for option, value in zip(_KEEPALIVE_OPTIONS, values, strict=True):
        if option is not None:
            _set_option(sock, socket.IPPROTO_TCP, option, value)


def _set_option(sock: socket.socket, level: int, option: int, value: int | bytes) -> None:
    # Old Windows versions lack some options, and macOS rejects all of them once the peer has reset the
    # connection. The next `send` or `recv` reports that reset.
    with contextlib.suppress(OSError):
        sock.setsockopt(level, option, value)


def unacknowledged_bytes(sock: socket.socket) -> int:
    """Return the size of the kernel's send queue, or 0 if it is unknown, as it is except on Linux."""
    if sys.platform == "linux" and sock.fileno() >= 0:
        with contextlib.suppress(OSError):  # some sandboxes lack the request
            return int.from_bytes(fcntl.ioctl(sock.fileno(), termios.TIOCOUTQ, bytes(4)), sys.byteorder)
    return 0


def discard_undelivered_at_close(sock: socket.socket) -> None:
    """Keep the kernel from delivering commands after the close, long after their callers have given up."""
    if is_tcp(sock) and unacknowledged_bytes(sock):
        _set_option(sock, socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))


def has_stopped_acknowledging(sock: socket.socket, blackout_s: float) -> bool:
    """Return whether even a retransmission after ``blackout_s`` is unacknowledged. False except on Linux.

    Keepalive does not cover this case, because the kernel sends no probes while it has data to deliver.
    ``TCP_USER_TIMEOUT`` would also drop the connection to a busy node whose receive buffer is full.
    """
    if _TCP_INFO is None:
        return False
    retransmissions, probes, backoff = sock.getsockopt(socket.IPPROTO_TCP, _TCP_INFO, 5)[2:]
    unanswered = max(retransmissions, probes if backoff else 0)  # only window probes back off
    return unanswered >= max(RETRANSMISSIONS_MIN, math.ceil(5 * blackout_s).bit_length())
