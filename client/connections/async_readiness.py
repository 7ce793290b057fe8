"""Async waits for socket readiness, on every event loop.

asyncio's proactor loop, the default on Windows, has no ``add_reader``. anyio emulates it with a thread that
calls ``select``, which is limited to 512 sockets. This module uses the loop's own I/O instead.
"""

import asyncio
import contextlib
import socket
from collections.abc import Awaitable, Callable, Collection, Iterator
from typing import Final

import anyio
import anyio.lowlevel

from pycluster.client.connections.event_loop import asyncio_loop
from pycluster.client.connections.readiness import WRITABLE, wait_ready
from pycluster.runtime.backoff import ExponentialBackoff

WRITABLE_POLL_S_MIN: Final = 0.001
WRITABLE_POLL_S_MAX: Final = 0.02


def is_proactor(loop: asyncio.AbstractEventLoop | None) -> bool:
    """Return whether ``loop`` is an asyncio loop without readiness callbacks."""
    return loop is not None and type(loop).add_reader is asyncio.AbstractEventLoop.add_reader


def wait_readable(sock: socket.socket) -> Awaitable[None]:
    """Wait until a non-blocking socket has data or has failed."""
    return _receive_nothing(sock) if is_proactor(asyncio_loop()) else anyio.wait_readable(sock)


def wait_writable(sock: socket.socket) -> Awaitable[None]:
    """Wait until a non-blocking socket accepts data or has failed."""
    return _poll_writable(sock) if is_proactor(asyncio_loop()) else anyio.wait_writable(sock)


async def wait_any(
    wait: Callable[[socket.socket], Awaitable[None]], sockets: Collection[socket.socket], timeout_s: float
) -> None:
    """Wait until ``wait`` returns for any of the sockets, or until the timeout expires."""

    async def watch(sock: socket.socket) -> None:
        await wait(sock)
        scope.cancel()

    with anyio.move_on_after(timeout_s) as scope, unwrap_exception_group():
        if len(sockets) == 1:  # the usual case needs no task
            return await wait(*sockets)
        async with anyio.create_task_group() as group:
            for sock in sockets:
                group.start_soon(watch, sock)
            await anyio.sleep_forever()


async def _receive_nothing(sock: socket.socket) -> None:
    # An overlapped receive of zero bytes completes when data arrives. Cancelling it loses no data.
    with contextlib.suppress(OSError):  # the caller's own `recv` reports the failure
        await asyncio.get_running_loop().sock_recv(sock, 0)


async def _poll_writable(sock: socket.socket) -> None:
    # Overlapped I/O has no equivalent for sending. Only connects and very large requests wait here.
    backoff = ExponentialBackoff(WRITABLE_POLL_S_MIN, WRITABLE_POLL_S_MAX)
    await anyio.lowlevel.checkpoint()
    while not wait_ready({sock.fileno(): WRITABLE}, 0):  # noqa: ASYNC110
        await anyio.sleep(backoff.next_delay())


@contextlib.contextmanager
def unwrap_exception_group() -> Iterator[None]:
    """Unwrap a task group's exception group and raise its first exception instead.

    Only an exception from a signal handler can escape the client's task groups, and callers catch that
    exception by its type.
    """
    try:
        yield
    except BaseExceptionGroup as group:
        cause: BaseException = group
        while isinstance(cause, BaseExceptionGroup):
            cause = cause.exceptions[0]
        raise cause from None
