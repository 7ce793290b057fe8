"""Entry point of the proxy process.

The process starts without ports. The supervisor sends it the configuration and the listening sockets over the
control socket, at the start and after every change. Each connection carries one request and one reply.
"""

import logging
import resource
import signal
import socket
import sys
from array import array
from functools import partial
from pathlib import Path
from typing import Any

import trio

from pycluster.node.process.engine_log import flush_engine_log
from pycluster.node.proxy.ports import ProxyPorts
from pycluster.node.proxy.spec import CONTROL_SOCKET_NAME, ProxyConfig
from pycluster.node.server import prepare_process
from pycluster.runtime.frames import RECEIVE_BYTES, FrameDecoder, FrameError, encode_frame
from pycluster.runtime.reporting import logs
from pycluster.runtime.sockets.private_socket import listen_privately
from pycluster.runtime.sockets.shared_sockets import DESCRIPTORS_MAX, offer_socket_path, offer_sockets

log = logging.getLogger(__name__)

CHECK_INTERVAL_S = 0.25
"""How often the worker threads and their log lines are checked."""
REQUEST_TIMEOUT_S = 5.0
VIEW_TIMEOUT_S = 5.0
"""How long a configuration waits for the bus's first view. The supervisor then sends it again."""


def run(directory: Path, log_format: logs.LogFormat, log_file: Path) -> None:
    """Serve until SIGTERM or SIGINT, then drain the clients. On a failure, log it and exit with status 1."""
    logs.setup("proxy", log_format=log_format, file=log_file, output=logs.STDOUT_STDERR_FDS)
    prepare_process()
    # Each port needs a descriptor per client, and several per node.
    _, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (hard, hard))
    try:
        failure = trio.run(_serve, directory)
    except OSError as exc:
        failure = str(exc)
    flush_engine_log()
    if failure is not None:
        log.critical("cannot run: %s", failure)
        sys.exit(1)


async def _serve(directory: Path) -> str | None:
    """Serve until a signal arrives or a worker thread fails. Return the failure, if any."""
    ports = ProxyPorts(directory)
    control_path = directory / CONTROL_SOCKET_NAME
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals:
        listener = trio.SocketListener(trio.socket.from_stdlib_socket(listen_privately(control_path)))
        async with trio.open_nursery() as tasks:
            tasks.start_soon(ports.routes.run)
            tasks.start_soon(offer_sockets, offer_socket_path(directory, "proxy"), ports.descriptors)
            tasks.start_soon(trio.serve_listeners, partial(_serve_request, ports), [listener])
            while (failure := ports.failure) is None:
                with trio.move_on_after(CHECK_INTERVAL_S):
                    log.info("stopping on %s", signal.Signals(await anext(signals)).name)
                    break
                flush_engine_log()
            await ports.stop()
            tasks.cancel_scope.cancel()
    control_path.unlink(missing_ok=True)
    return failure


async def _serve_request(ports: ProxyPorts, stream: trio.SocketStream) -> None:
    received: list[socket.socket] = []
    try:
        with trio.fail_after(REQUEST_TIMEOUT_S):
            request = await _receive_request(stream, received)
        await stream.send_all(encode_frame(await _handle_request(ports, request, received)))
    except (OSError, FrameError, trio.BrokenResourceError, trio.TooSlowError) as exc:
        log.debug("dropped a control request: %r", exc)
    finally:
        for each in received:
            each.close()


async def _receive_request(stream: trio.SocketStream, received: list[socket.socket]) -> dict[str, Any]:
    """Receive one frame, and append the sockets that are attached to it to `received`."""
    decoder = FrameDecoder()
    ancillary_bytes = socket.CMSG_SPACE(DESCRIPTORS_MAX * array("i").itemsize)
    while (request := decoder.next_frame()) is None:
        data, ancillary, _flags, _address = await stream.socket.recvmsg(RECEIVE_BYTES, ancillary_bytes)
        for _level, _kind, descriptors in ancillary:
            received += (socket.socket(fileno=each) for each in array("i", descriptors))
        if not data:
            raise FrameError("the connection closed before the request was complete")
        decoder.feed(data)
    return request


async def _handle_request(
    ports: ProxyPorts, request: dict[str, Any], received: list[socket.socket]
) -> dict[str, Any]:
    """Return the reply to a request. Sockets that the proxy keeps are removed from `received`."""
    match request.get("t"):
        case "Stats":
            by_port = {str(port): stats for port, stats in ports.stats().items()}
            return {"ports": by_port, "is_stalled": ports.is_stalled}
        case "Configure":
            with trio.move_on_after(VIEW_TIMEOUT_S):
                await ports.routes.is_known.wait()
            if not ports.routes.is_known.is_set():
                return {"problem": "it has not received the cluster's nodes from the bus"}
            sockets = tuple(received)
            received.clear()
            try:
                await ports.apply(ProxyConfig.from_plain(request), sockets)
            except (ValueError, OSError) as exc:
                log.error("cannot apply the configuration: %s", exc)
                return {"problem": str(exc)}
            return {}
        case other:
            return {"problem": f"unknown request {other!r}"}
