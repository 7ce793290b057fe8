"""Detects that a connection to another host is dead, without periodic work while the connection is idle.

A host has four connections to each other host. A timer for each would make an idle bus's CPU time grow with
the size of the cluster.
"""

import fcntl
import struct
import termios
from collections.abc import Awaitable, Callable
from math import inf

import trio

from pycluster.runtime.sockets.tcp_links import PROBE_INTERVAL_S, LinkTimeout, check_not_stalled

RELAXED_PROBE_IDLE_S = 30
"""The idle time before a TCP keepalive probe, on connections that exist between all pairs of hosts."""

_QUEUED_BYTES = struct.Struct("i")


class StallDetector:
    """Checks a TCP connection for a stall, but only while sent data may be unacknowledged."""

    def __init__(self, connection: trio.socket.SocketType) -> None:
        self._connection = connection
        self._check_s = inf
        self._receiving = trio.CancelScope()

    def record_send(self) -> None:
        """Schedule a check, unless one is pending. Call this before and after each send."""
        due_s = trio.current_time() + LinkTimeout.seconds()
        # Postpone the check if all earlier data is acknowledged. Probes may be rare, so the idle time before
        # this send must not count as silence.
        if self._check_s == inf or (due_s - self._check_s > PROBE_INTERVAL_S and self._is_acknowledged()):
            self._check_s = self._receiving.deadline = due_s

    async def receive[T](self, receive: Callable[[], Awaitable[T]]) -> T:
        """Return the result of `receive`, which must be safe to cancel and repeat.

        Raises:
            trio.BrokenResourceError: sent data is undelivered and the peer's kernel has stopped responding.
        """
        while True:
            if trio.current_time() >= self._check_s:
                self._check()
            with trio.CancelScope(deadline=self._check_s) as self._receiving:
                return await receive()

    def _check(self) -> None:
        delay_s = check_not_stalled(self._connection)
        self._check_s = inf if self._is_acknowledged() else trio.current_time() + delay_s

    def _is_acknowledged(self) -> bool:
        if (descriptor := self._connection.fileno()) < 0:
            return False
        return not any(fcntl.ioctl(descriptor, termios.TIOCOUTQ, bytes(_QUEUED_BYTES.size)))
