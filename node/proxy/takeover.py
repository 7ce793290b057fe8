"""The steps by which a new proxy process takes the place of the running one.

The *successor* prepares all ports before it contacts the *predecessor*, so a failed start changes nothing.
Each port gets a *channel*, an unnamed socket pair over which the engine passes the clients
(`crates/proxy/src/handoff/`).
"""

import logging
import socket
from array import array
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import trio

from pycluster.node.proxy.spec import CONTROL_SOCKET_NAME, ProxyPort
from pycluster.runtime.frames import FrameError, FrameStream, encode_frame

log = logging.getLogger(__name__)

RECORD_NAME = "proxy.pid"
SUCCESSOR_RECORD_NAME = "proxy-successor.pid"
"""The pid record of a successor until it has taken over."""
REPLY_TIMEOUT_S = 5.0
COUNT_TIMEOUT_S = 2.0


class Service(NamedTuple):
    """The properties of a port that its clients' state depends on. A handoff cannot change them."""

    port: int
    plain_port: int
    is_memcached: bool
    database: int
    purpose: str


Channels = Mapping[Service, socket.socket]


def service_of(port: ProxyPort) -> Service:
    """Return the `Service` that a port provides."""
    return Service(port.port, port.plain_port, port.is_memcached, port.database, port.purpose)


async def count_clients(directory: Path) -> dict[int, int]:
    """Return how many clients the predecessor can pass for each port; empty if it does not reply."""
    reply = await _request(directory, {"t": "Stats"}, (), COUNT_TIMEOUT_S)
    if problem := reply.get("problem"):
        log.warning("cannot count the clients of the previous proxy: %s", problem)
        return {}
    return {
        int(port): max(stats["connected_clients"] - stats["tls_clients"], 0)
        for port, stats in reply["ports"].items()
    }


async def take_over(directory: Path, channels: Channels) -> None:
    """Request the predecessor's clients, and replace its pid record. Raises `OSError`."""
    request = {"t": "HandOff", "services": [[*each] for each in channels]}
    reply = await _request(directory, request, [*channels.values()], REPLY_TIMEOUT_S)
    if problem := reply.get("problem"):
        log.warning("cannot take over the clients of the previous proxy, which will drain them: %s", problem)
    # The lock belongs to the file, so this process still holds it.
    (directory / SUCCESSOR_RECORD_NAME).replace(directory / RECORD_NAME)


def requested_channels(request: Mapping[str, Any], sockets: Sequence[socket.socket]) -> Channels:
    """Parse a successor's request. Raises `ValueError` or `TypeError` if it does not match `sockets`."""
    return dict(zip((Service(*each) for each in request["services"]), sockets, strict=True))


async def _request(
    directory: Path, request: Mapping[str, Any], sockets: Sequence[socket.socket], timeout_s: float
) -> Mapping[str, Any]:
    """Send the predecessor a request. Return its reply, or the reason for a failure as `problem`."""
    frame, descriptors = encode_frame(request), array("i", (each.fileno() for each in sockets))
    with trio.move_on_after(timeout_s):
        try:
            async with await trio.open_unix_socket(directory / CONTROL_SOCKET_NAME) as stream:
                await stream.socket.sendmsg(
                    [frame[:1]], [(socket.SOL_SOCKET, socket.SCM_RIGHTS, descriptors)]
                )
                await stream.send_all(frame[1:])
                reply = await FrameStream(stream).receive()
        except (OSError, FrameError, trio.BrokenResourceError) as exc:
            return {"problem": str(exc)}
        return {"problem": "it closed the connection"} if reply is None else reply
    return {"problem": f"it did not reply within {timeout_s:g} s"}
