"""TCP connections between hosts that recover within two seconds after a network partition.

TCP doubles its retransmission timeout for as long as a partition lasts, so a stalled connection is reset and
reopened instead. ``crates/system/src/tcp_liveness.rs`` explains the rule and applies it to the engine's
links.
"""

import socket
import struct
from collections.abc import Awaitable, Callable
from typing import TypeVar

import trio

T = TypeVar("T")

CHECK_INTERVAL_S = 0.25
SILENCE_MAX_S = 2.5
UNANSWERED_SEGMENTS_MIN = 2
PROBE_INTERVAL_S = 1
PROBE_COUNT = 5
ATTEMPT_INTERVAL_S = 0.5
"""How often a new connection attempt starts while the earlier attempts get no response."""
ATTEMPT_TIMEOUT_S = 15.0
"""Bounds the number of concurrent attempts, but allows for slow name resolution."""

_TCP_INFO = struct.Struct("2xBBB47xII")
"""The fields ``retransmits``, ``probes``, ``backoff``, ``last_data_recv`` and ``last_ack_recv`` of Linux's
``struct tcp_info``.
"""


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
    enable_probes(first.socket)
    return first


def root_cause(error: BaseException) -> BaseException:
    """Return the reason for a failed connection attempt. Trio reports only that all addresses failed."""
    if isinstance(error, OSError) and isinstance(error.__cause__, ExceptionGroup):
        return root_cause(error.__cause__.exceptions[0])
    return error


def enable_probes(connection: trio.socket.SocketType) -> None:
    """Make the kernel probe an idle connection every second, and close it if the probes stay unanswered."""
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, PROBE_INTERVAL_S)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPCNT, PROBE_COUNT)
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)


async def receive_unless_stalled(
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
    remaining_s: float = SILENCE_MAX_S - min(silences_ms) / 1_000
    # Window probes back off, and keepalive probes do not.
    if remaining_s <= 0 and max(retransmits, probes if backoff else 0) >= UNANSWERED_SEGMENTS_MIN:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        raise trio.BrokenResourceError("the peer's host does not respond")
    return max(remaining_s, CHECK_INTERVAL_S)
