"""TCP connections between hosts that survive a short network fault, and are reset after a long one.

``crates/system/src/tcp_liveness.rs`` explains the rule and its constants, and applies it to the links of the
engine, the proxy and the relay.
"""

import socket
import struct
from collections.abc import Awaitable, Callable
from contextlib import suppress

import trio

from pycluster.runtime.sockets.link_timeout import link_timeout_s

CHECK_INTERVAL_S = 0.25
UNANSWERED_SEGMENTS_MIN = 2
PROBE_INTERVAL_S = 1
ATTEMPT_INTERVAL_S = 0.5
"""How often a new connection attempt starts while the earlier attempts get no response."""
ATTEMPT_TIMEOUT_S = 15.0
"""Bounds the number of concurrent attempts, but allows for slow name resolution."""

_TCP_INFO = struct.Struct("2xBBB47xII")
"""The fields ``retransmits``, ``probes``, ``backoff``, ``last_data_recv`` and ``last_ack_recv`` of Linux's
``struct tcp_info``.
"""
_TCP_THIN_LINEAR_TIMEOUTS = 16
_TCP_RTO_MAX_MS = 44
_LOWEST_RTO_MAX_MS = 1_000


class LinkTimeout:
    """The silence after which a link with undelivered data is dead. It applies to the entire process."""

    node_timeout_ms = 2_000

    @classmethod
    def seconds(cls) -> float:
        """Return the timeout."""
        return link_timeout_s(cls.node_timeout_ms)


async def open_tcp_link(host: str, port: int) -> trio.SocketStream:
    """Connect without the kernel's SYN backoff, and enable probes. The caller sets the timeout.

    Raises:
        OSError: an attempt failed, for example because the connection was refused.
    """
    results: list[trio.SocketStream | OSError] = []

    async def attempt() -> None:
        with trio.move_on_after(ATTEMPT_TIMEOUT_S):
            try:
                results.append(await trio.open_tcp_stream(host, port))
            except OSError as exc:
                results.append(exc)
            attempts.cancel_scope.cancel()

    try:
        async with trio.open_nursery() as attempts:
            while True:
                attempts.start_soon(attempt)
                await trio.sleep(ATTEMPT_INTERVAL_S)
        first = results.pop(0)
    finally:
        for extra in results:
            if isinstance(extra, trio.SocketStream):
                extra.socket.close()
    if isinstance(first, OSError):
        raise first
    configure_link(first.socket)
    return first


def root_cause(error: BaseException) -> BaseException:
    """Return the reason for a failed connection attempt. Trio reports only that all addresses failed."""
    if isinstance(error, OSError) and isinstance(error.__cause__, ExceptionGroup):
        return root_cause(error.__cause__.exceptions[0])
    return error


def configure_link(connection: trio.socket.SocketType) -> None:
    """Limit TCP's backoff, and probe an idle connection until it is silent for twice the link timeout."""
    timeout_s = LinkTimeout.seconds()
    # Linux before 6.15 lacks the second option, and some sandboxes lack both.
    with suppress(OSError):
        connection.setsockopt(socket.IPPROTO_TCP, _TCP_THIN_LINEAR_TIMEOUTS, 1)
        rto_max_ms = max(int(timeout_s * 1_000) // 10, _LOWEST_RTO_MAX_MS)
        connection.setsockopt(socket.IPPROTO_TCP, _TCP_RTO_MAX_MS, rto_max_ms)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 2 * int(timeout_s) // PROBE_INTERVAL_S)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


async def receive_unless_stalled[T](
    connection: trio.socket.SocketType, receive: Callable[[], Awaitable[T]]
) -> T:
    """Return the result of `receive`, which must be safe to cancel and repeat.

    A peer whose process is slow, suspended or not reading does not count as stalled.

    Raises:
        trio.BrokenResourceError: sent data is undelivered and the peer's kernel has stopped responding.
            Closing the connection then discards that data.
    """
    if connection.family == socket.AF_UNIX:
        return await receive()
    while True:
        with trio.move_on_after(check_not_stalled(connection)):
            return await receive()


def check_not_stalled(connection: trio.socket.SocketType) -> float:
    """Raise like `receive_unless_stalled` if a TCP connection is stalled. Return the seconds until the next
    check.
    """
    if connection.fileno() < 0:
        raise trio.ClosedResourceError
    info = connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO.size)
    retransmits, probes, backoff, *silences_ms = _TCP_INFO.unpack(info)
    remaining_s: float = LinkTimeout.seconds() - min(silences_ms) / 1_000
    # Window probes back off, and keepalive probes do not.
    if remaining_s <= 0 and max(retransmits, probes if backoff else 0) >= UNANSWERED_SEGMENTS_MIN:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        raise trio.BrokenResourceError("the peer's host does not respond")
    return max(remaining_s, CHECK_INTERVAL_S)
