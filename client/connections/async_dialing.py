"""Opens a socket for the async client: the DNS lookup, and the TCP and TLS handshakes."""

import socket
from collections.abc import Sequence
from functools import partial
from typing import Final, cast
lazy import ssl

import anyio
import anyio.to_thread

from pycluster.client.address import Address
from pycluster.client.connect_timing import ConnectLatency
from pycluster.client.connections.async_readiness import (
    unwrap_exception_group,
    wait_any,
    wait_readable,
    wait_writable,
)
from pycluster.client.connections.async_timer import CallTimer
from pycluster.client.connections.dialing import TIMED_OUT, AddressInfo, Dialer, resolve
from pycluster.client.connections.readiness import READABLE, wait_ready
from pycluster.client.errors import ClusterError, ConnectionFailedError, TlsError
from pycluster.client.forks import defer_forks
from pycluster.runtime.clock import monotonic_ms

NEW_CONNECTION: Final = "a new connection"


def connect_timeout_error(timer: CallTimer, address: Address, reason: str = TIMED_OUT) -> ClusterError:
    """Return the error of a connection attempt whose timer has expired."""
    error = timer.timeout_error(NEW_CONNECTION, address)
    return error if error.is_local else ConnectionFailedError(address, reason)


async def look_up(address: Address, latency: ConnectLatency, timer: CallTimer) -> Sequence[AddressInfo]:
    """Resolve a host name in a thread. Raises ConnectionFailedError or DeadlineExceededError."""
    address_infos: list[AddressInfo] = []
    done = anyio.Event()

    async def run() -> None:
        limiter = anyio.CapacityLimiter(1)  # the application may have exhausted the default limiter
        address_infos.extend(
            await anyio.to_thread.run_sync(resolve, address, latency, abandon_on_cancel=True, limiter=limiter)
        )
        done.set()

    with unwrap_exception_group():
        async with anyio.create_task_group() as group:
            group.start_soon(run)
            if not await timer.wait(done.wait, done.is_set):
                raise connect_timeout_error(timer, address, "the DNS lookup timed out")
    return address_infos


async def dial(address: Address, address_infos: Sequence[AddressInfo], timer: CallTimer) -> socket.socket:
    """Return a connected, non-blocking socket. Raises ConnectionFailedError or DeadlineExceededError."""
    with Dialer(address, address_infos) as dialer:
        sock = dialer.advance(now_ms := monotonic_ms())
        while sock is None:
            if timer.is_expired(start_ms := now_ms):
                raise connect_timeout_error(timer, address)
            step_ms, until_next_ms = timer.step_ms(now_ms), dialer.next_attempt_delay_ms(now_ms)
            if until_next_ms is not None:
                step_ms = min(step_ms, until_next_ms)
            await wait_any(wait_writable, dialer.attempts.values(), step_ms / 1_000)
            sock = dialer.advance(now_ms := monotonic_ms())
            timer.finish_step(start_ms, step_ms, has_progressed=sock is not None)
        return sock


async def start_tls(
    sock: socket.socket, address: Address, context: ssl.SSLContext, timer: CallTimer
) -> socket.socket:
    """Perform the TLS handshake. Raises TlsError, ConnectionFailedError or DeadlineExceededError."""
    with defer_forks():  # lazy: OpenSSL is slow to load
        from pycluster.client.connections.tls import SSLError, TlsSocket

    tls = TlsSocket(sock, context, address.host)
    is_readable = partial(wait_ready, {sock.fileno(): READABLE}, 0)
    try:
        while not (is_done := tls.do_handshake()):
            if not await timer.wait(partial(wait_readable, sock), is_readable):
                break
    except SSLError as exc:
        raise TlsError(address, str(exc)) from exc
    except OSError as exc:
        raise ConnectionFailedError(address, exc.strerror or str(exc)) from exc
    if not is_done:
        raise connect_timeout_error(timer, address)
    return cast(socket.socket, tls)
