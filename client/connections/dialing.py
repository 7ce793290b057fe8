"""Happy Eyeballs: connects to a host with several addresses, some of which may be unreachable.

Only :func:`resolve` blocks. The caller waits for readiness.
"""

import encodings.idna  # noqa: F401  # or else `getaddrinfo` imports it, outside `defer_forks`
import errno
import itertools
import os
import socket
import sys
from collections import deque
from collections.abc import Iterable, Sequence
from typing import Any, Final, Self

from pycluster.client.address import Address
from pycluster.client.connect_timing import ConnectLatency
from pycluster.client.connections.readiness import WRITABLE, wait_ready
from pycluster.client.errors import ConnectionFailedError
from pycluster.runtime import clock

ATTEMPT_DELAY_MS: Final = 250
"""Delay before starting a parallel attempt on the next address (RFC 8305, section 5)."""
SLOW_LOOKUP_MS: Final = 500
SLOW_LOOKUP_TTL_MS: Final = 15_000
"""How long the result of a slow DNS lookup is cached. It exceeds the circuit breaker's longest cooldown."""
TIMED_OUT: Final = "Connection timed out"

_IN_PROGRESS: Final = (errno.EINPROGRESS, getattr(errno, "WSAEWOULDBLOCK", None))

AddressInfo = tuple[int, int, int, str, Any]
"""One item of the list that ``getaddrinfo`` returns."""

_slow_lookups: dict[Address, tuple[int, Sequence[AddressInfo]]] = {}


def interleave_families(address_infos: Iterable[AddressInfo]) -> list[AddressInfo]:
    """Interleave IPv4 and IPv6 addresses, so that an unroutable address family costs only one attempt."""
    by_family: dict[int, list[AddressInfo]] = {}
    for info in address_infos:
        by_family.setdefault(info[0], []).append(info)
    rounds = itertools.zip_longest(*by_family.values())
    return [info for group in rounds for info in group if info is not None]


def resolve_numeric(address: Address) -> Sequence[AddressInfo]:
    """Resolve a literal IP address without a DNS lookup. Return an empty list for a host name.

    Servers list their nodes by IP address. Event loops resolve names in a thread, which is slow when many
    connections are opened at once.
    """
    try:
        return socket.getaddrinfo(
            address.host, address.port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST
        )
    except OSError, UnicodeError:
        return []


def resolve(address: Address, latency: ConnectLatency) -> Sequence[AddressInfo]:
    """Look up a host name. Raises ConnectionFailedError.

    A slow lookup may outlast its caller's deadline, so its result is cached for the next attempt.
    """
    start_ms = clock.monotonic_ms()
    for cached, (expiry_ms, address_infos) in _slow_lookups.copy().items():
        if start_ms >= expiry_ms:
            _slow_lookups.pop(cached, None)
        elif cached == address:
            return address_infos
    try:
        address_infos = socket.getaddrinfo(address.host, address.port, type=socket.SOCK_STREAM)
    except (OSError, UnicodeError) as exc:
        error = ConnectionFailedError(address, getattr(exc, "strerror", None) or str(exc))
        error._silent_ms = clock.monotonic_ms() - start_ms
        raise error from exc
    end_ms = clock.monotonic_ms()
    latency.lookup_ms = end_ms - start_ms
    if end_ms - start_ms >= SLOW_LOOKUP_MS:
        _slow_lookups[address] = end_ms + SLOW_LOOKUP_TTL_MS, address_infos
    return address_infos


class Dialer:
    """Races connection attempts to the addresses of one node. The first to succeed wins.

    Use it as a context manager, which closes the remaining attempts. Call :meth:`advance` in a loop. Between
    calls, wait until one of :attr:`attempts` is writable or :meth:`next_attempt_delay_ms` has elapsed.

    Attributes:
        attempts: The sockets that are connecting, by descriptor.
    """

    def __init__(self, address: Address, address_infos: Sequence[AddressInfo]) -> None:
        self._address = address
        self._untried = deque(interleave_families(address_infos))
        self.attempts: dict[int, socket.socket] = {}
        self._next_ms = 0
        self._reason = "the host name resolved to no addresses"

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        for attempt in self.attempts.values():
            attempt.close()

    def next_attempt_delay_ms(self, now_ms: int) -> int | None:
        """Return the time until the next attempt is due, or None if all attempts have been started."""
        return max(self._next_ms - now_ms, 0) if self._untried else None

    def advance(self, now_ms: int) -> socket.socket | None:
        """Start any attempts that are due. Return the connected, non-blocking socket, or None if still
        connecting.

        Raises:
            ConnectionFailedError: all addresses failed.
        """
        for descriptor, _ in wait_ready(dict.fromkeys(self.attempts, WRITABLE), 0):
            code = self.attempts[descriptor].getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
            if code == 0:
                return self.attempts.pop(descriptor)
            self.attempts.pop(descriptor).close()
            self._fail(code, now_ms)
        while self._untried and now_ms >= self._next_ms:
            self._next_ms = now_ms + ATTEMPT_DELAY_MS
            family, kind, protocol, _, target = self._untried.popleft()
            try:
                attempt = socket.socket(family, kind, protocol)
            except OSError as exc:  # IPv6 is unavailable, or out of file descriptors
                self._fail(exc.errno or 0, now_ms)
                continue
            self.attempts[attempt.fileno()] = attempt
            attempt.setblocking(False)
            code = attempt.connect_ex(target)
            if code == 0:
                return self.attempts.pop(attempt.fileno())
            if code not in _IN_PROGRESS:
                self.attempts.pop(attempt.fileno()).close()
                self._fail(code, now_ms)
        if not self.attempts:
            raise ConnectionFailedError(self._address, self._reason)
        return None

    def _fail(self, code: int, now_ms: int) -> None:
        self._reason = _describe_error(code)
        self._next_ms = now_ms  # try the next address immediately


def _describe_error(code: int) -> str:
    if sys.platform == "win32":  # `os.strerror` does not know Winsock's codes
        import ctypes

        return ctypes.FormatError(code)
    return os.strerror(code)
