"""Requests to this host's proxy process."""

import errno
import os
import socket
from collections.abc import Mapping, Sequence
from typing import Any

import trio

from pycluster.node.proxy.spec import CONTROL_SOCKET_NAME, ProxyConfig
from pycluster.runtime.frames import RECEIVE_BYTES, FrameDecoder, FrameError, encode_frame
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import NoAnswerError, StartError

CONFIGURE_TIMEOUT_S = 10.0
"""Exceeds the time that the proxy may wait for the bus and then drain a port."""
TAKEOVER_TIMEOUT_S = 14.0
"""Exceeds the time that a successor may wait for the bus and then for its predecessor."""
STATS_TIMEOUT_S = 2.0


def configure_proxy(
    proxy: ClusterDirectory | socket.socket, config: ProxyConfig, descriptors: Sequence[int]
) -> None:
    """Send a proxy its configuration and listening sockets, and wait until it accepts clients.

    `proxy` is the directory of the running proxy, or the connection to a successor, which is then closed.

    Raises:
        NoAnswerError: the proxy is not running or not responding.
        StartError: the proxy cannot apply the configuration.
    """
    timeout_s = TAKEOVER_TIMEOUT_S if isinstance(proxy, socket.socket) else CONFIGURE_TIMEOUT_S
    reply = _request(proxy, {"t": "Configure", **config.to_plain()}, descriptors, timeout_s)
    if "problem" in reply:
        raise StartError(reply["problem"])


def query_proxy_stats(directory: ClusterDirectory) -> dict[int, dict[str, Any]]:
    """Return the stats of each port that the proxy serves; empty if it does not respond."""
    try:
        reply = _request(directory, {"t": "Stats"}, (), STATS_TIMEOUT_S)
    except NoAnswerError:
        return {}
    return {int(port): stats for port, stats in reply["ports"].items()}


async def is_proxy_hung(directory: ClusterDirectory, timeout_s: float) -> bool:
    """Return whether the proxy reports a stalled thread, or listens but does not reply within `timeout_s`."""
    with trio.move_on_after(timeout_s):
        try:
            async with await trio.open_unix_socket(directory.path / CONTROL_SOCKET_NAME) as stream:
                await stream.send_all(encode_frame({"t": "Stats"}))
                decoder = FrameDecoder()
                async for data in stream:
                    decoder.feed(data)
                    if (reply := decoder.next_frame()) is not None:
                        return bool(reply["is_stalled"])
        except (OSError, trio.BrokenResourceError) as exc:
            # EAGAIN means a full backlog. Other errors occur at startup, at exit or in a moved directory.
            return isinstance(exc, OSError) and exc.errno == errno.EAGAIN
        return False
    return True


def _request(
    proxy: ClusterDirectory | socket.socket,
    request: Mapping[str, Any],
    descriptors: Sequence[int],
    timeout_s: float,
) -> dict[str, Any]:
    frame, decoder = encode_frame(request), FrameDecoder()
    try:
        with proxy if isinstance(proxy, socket.socket) else socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(timeout_s)
            if not isinstance(proxy, socket.socket):
                connection.connect(os.fspath(proxy.path / CONTROL_SOCKET_NAME))
            sent = socket.send_fds(connection, [frame[:1]], descriptors) if descriptors else 0
            connection.sendall(frame[sent:])
            while (reply := decoder.next_frame()) is None:
                if not (data := connection.recv(RECEIVE_BYTES)):
                    raise FrameError("it closed the connection")
                decoder.feed(data)
    except (OSError, FrameError) as exc:
        raise NoAnswerError(f"it is not responding ({exc})") from exc
    return reply
