"""The watchdog that kills a hung bus. The bus itself monitors the nodes."""

import os
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from pathlib import Path
from typing import Any

import trio

from pycluster.cluster.messages.host_requests import HostRequest
from pycluster.cluster.messages.local import BusStatus, BusStatusRequest, MessageError, decode, encode
from pycluster.cluster.messages.settings import SettingsRequest
from pycluster.cluster.messages.versions import Versions, VersionsQuestion
from pycluster.runtime.frames import FrameError, FrameStream
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.directory.layout import BUS_PID_NAME, ClusterDirectory
from pycluster.supervisor.directory.records import is_locked
from pycluster.supervisor.errors import SupervisorError
from pycluster.supervisor.monitoring.connections.hang_detection import CHECK_INTERVAL_MS, watch_process

SUSPENDED_MS_MAX = 1_000
UNRESPONSIVE_MS_MAX = 5_000
"""How long the bus may stay suspended or unresponsive."""
RECONNECT_DELAY_S = 0.02
RETRY_DELAY_S = 0.1
ATTEMPTS_MAX = 5
HOST_TIMEOUT_S = 6.0
"""Longer than the bus's own timeout for a query to another host."""


class BusUnresponsiveError(Exception):
    """The bus did not reply."""


async def watch_bus(identity: ProcessIdentity, socket: Path) -> None:
    """Monitor this bus process. If it hangs, kill it and return."""
    has_answered = False

    async def probe() -> bool:
        nonlocal has_answered
        try:
            await ping_bus(socket)
        except BusUnresponsiveError:
            # Moving or deleting the directory removes the socket, but the nodes stay connected to the bus. If
            # only the socket was deleted, the next bus recreates it.
            return has_answered and not await trio.Path(socket.with_name(BUS_PID_NAME)).exists()
        has_answered = True
        return True

    await watch_process(
        "bus",
        identity,
        probe,
        suspended_ms_max=SUSPENDED_MS_MAX,
        unresponsive_ms_max=UNRESPONSIVE_MS_MAX,
        resumes=False,
        must_probe=lambda: not os.access(socket, os.F_OK),
    )


async def ping_bus(socket: Path) -> None:
    """Raise `BusUnresponsiveError` unless the bus replies. A status query would examine every shard."""
    await query_bus(socket, VersionsQuestion(), Versions, timeout_s=CHECK_INTERVAL_MS / 1_000)


async def query_bus_status(
    socket: Path, *, with_nodes: bool = False, timeout_s: float = CHECK_INTERVAL_MS / 1_000
) -> BusStatus:
    """Query the bus for the overall cluster status. Raises `BusUnresponsiveError` on timeout."""
    return await query_bus(socket, BusStatusRequest(with_nodes=with_nodes), BusStatus, timeout_s=timeout_s)


def try_query_bus[A](socket: Path, request: object, kind: type[A], *, timeout_s: float) -> A | None:
    """Blocking version of `query_bus` that returns None if the bus does not respond."""
    try:
        return trio.run(partial(query_bus, socket, request, kind, timeout_s=timeout_s))
    except BusUnresponsiveError:
        return None


async def request_bus[A](directory: ClusterDirectory, request: object, kind: type[A], timeout_s: float) -> A:
    """Like `query_bus`, but raise a `SupervisorError` for the user if the bus does not respond."""
    try:
        return await query_bus(directory.bus_socket, request, kind, timeout_s=timeout_s)
    except BusUnresponsiveError as exc:
        raise SupervisorError(f"the bus is not responding: {exc}") from exc


async def query_hosts[A](
    socket: Path, requests: Iterable[HostRequest], kind: type[A], timeout_s: float = HOST_TIMEOUT_S
) -> dict[str, A]:
    """Send concurrent requests through the local bus. Return the replies that it delivers, by host id."""
    replies: dict[str, A] = {}

    async def query_host(request: HostRequest) -> None:
        with suppress(BusUnresponsiveError):
            replies[request.host_id] = await query_bus(socket, request, kind, timeout_s=timeout_s)

    async with trio.open_nursery() as tasks:
        for request in requests:
            tasks.start_soon(query_host, request)
    return replies


async def query_bus[A](socket: Path, request: object, kind: type[A], *, timeout_s: float) -> A:
    """Send a request to the bus. Raises `BusUnresponsiveError` on timeout or if the reply is not of type
    `kind`.

    If the bus is down and a supervisor is running, this waits for the restarted bus. If the bus exits before
    replying, queries of the settings are retried.
    """
    attempts_left = ATTEMPTS_MAX if isinstance(request, SettingsRequest) else 1
    try:
        with trio.fail_after(timeout_s):
            frame = await _query_once(socket, request)
            while frame is None and (attempts_left := attempts_left - 1):
                await trio.sleep(RETRY_DELAY_S)
                frame = await _query_once(socket, request)
        reply = None if frame is None else decode(frame)
    except trio.TooSlowError as exc:
        raise BusUnresponsiveError(f"no reply within {timeout_s:g} s") from exc
    except (OSError, trio.BrokenResourceError, FrameError, MessageError) as exc:
        raise BusUnresponsiveError(str(exc)) from exc
    if not isinstance(reply, kind):
        raise BusUnresponsiveError("the bus closed the connection")
    return reply


async def _query_once(socket: Path, request: object) -> dict[str, Any] | None:
    """Return the reply frame, or None if the bus disconnects because it is exiting."""
    async with FrameStream(await _connect(socket)) as frames:
        try:
            await frames.send(encode(request))
            return await frames.receive()
        except trio.BrokenResourceError:
            return None


async def _connect(socket: Path) -> trio.SocketStream:
    """Connect to the bus, retrying while a supervisor restarts it. Raises `OSError`."""
    while True:
        try:
            return await trio.open_unix_socket(socket)
        except FileNotFoundError, ConnectionRefusedError:
            if not is_locked(ClusterDirectory(socket.parent).supervisor_lock_path):
                raise
        await trio.sleep(RECONNECT_DELAY_S)
