"""Entry point of the proxy process.

The process starts without ports. The supervisor sends it the configuration and the listening sockets over the
control socket, at the start and after every change. Each connection carries one request and one reply.

A process that replaces a running proxy (`takeover.py`) gets its first configuration over an inherited socket,
because the control socket still belongs to its predecessor.
"""

import logging
import signal
import socket
import sys
from array import array
from collections.abc import Sequence
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

import trio

from pycluster.node.process.engine_log import flush_engine_log
from pycluster.node.proxy.ports import NO_CHANNELS, ProxyPorts
from pycluster.node.proxy.spec import CONTROL_SOCKET_NAME, ProxyConfig
from pycluster.node.proxy.takeover import Channels, count_clients, requested_channels, service_of, take_over
from pycluster.node.server import prepare_process
from pycluster.runtime.frames import RECEIVE_BYTES, FrameDecoder, FrameError, encode_frame
from pycluster.runtime.reporting import logs
from pycluster.runtime.sockets.replaceable_socket import listening_privately
from pycluster.runtime.sockets.shared_sockets import DESCRIPTORS_MAX, offer_socket_path, offer_sockets

log = logging.getLogger(__name__)

CHECK_INTERVAL_S = 0.25
"""How often the worker threads, their load and their log lines are checked."""
BUSY_CHECK_INTERVAL_S = 0.1
"""The interval while a port is in use, so that a rising load soon gets more than one core."""
REQUEST_TIMEOUT_S = 5.0
VIEW_TIMEOUT_S = 5.0
"""How long a configuration waits for the bus's first view. The supervisor then sends it again."""


def run(directory: Path, log_format: logs.LogFormat, log_file: Path, inherited: Sequence[int] = ()) -> None:
    """Serve until SIGTERM, SIGINT or a handoff. On a failure, log it and exit with status 1.

    `inherited` holds the descriptor of the supervisor's socket if this process is a successor.
    """
    logs.setup("proxy", log_format=log_format, file=log_file, output=logs.STDOUT_STDERR_FDS)
    prepare_process()
    try:
        failure = trio.run(_serve, directory, inherited)
    except OSError as exc:
        failure = str(exc)
    flush_engine_log()
    if failure is not None:
        log.critical("cannot run: %s", failure)
        sys.exit(1)


async def _serve(directory: Path, inherited: Sequence[int]) -> str | None:
    """Serve until a signal, a handoff or the failure of a thread. Return the failure, if any."""
    ports = ProxyPorts(directory)
    with trio.open_signal_receiver(signal.SIGTERM, signal.SIGINT) as signals, ExitStack() as stack:
        async with trio.open_nursery() as tasks:
            tasks.start_soon(ports.routes.run)
            failure = await _succeed(directory, ports, inherited[0]) if inherited else None
            if failure is None:
                control = stack.enter_context(listening_privately(directory / CONTROL_SOCKET_NAME))
                listener = trio.SocketListener(trio.socket.from_stdlib_socket(control))
                tasks.start_soon(offer_sockets, offer_socket_path(directory, "proxy"), ports.descriptors)
                tasks.start_soon(trio.serve_listeners, partial(_serve_request, ports), [listener])
            while not ports.is_stopping and (failure := failure or ports.failure) is None:
                with trio.move_on_after(BUSY_CHECK_INTERVAL_S if ports.update_load() else CHECK_INTERVAL_S):
                    log.info("stopping on %s", signal.Signals(await anext(signals)).name)
                    break
                flush_engine_log()
            await ports.stop()
            # A signal that is still pending ends the process when the receiver closes.
            flush_engine_log()
            tasks.cancel_scope.cancel()
    return failure


async def _succeed(directory: Path, ports: ProxyPorts, supervisor: int) -> str | None:
    """Apply the first configuration, and take over from the running proxy. Return the failure, if any."""
    received: list[socket.socket] = []
    async with trio.SocketStream(trio.socket.socket(fileno=supervisor)) as stream:
        try:
            request = await _receive_request(stream, received)
            with ExitStack() as stack:
                senders, receivers = {}, {}
                for service in map(service_of, ProxyConfig.from_plain(request).ports):
                    senders[service], receivers[service] = map(stack.enter_context, socket.socketpair())
                ports.expected_clients = await count_clients(directory)
                if not (reply := await _configure(ports, request, received, receivers)):
                    await take_over(directory, senders)
        except (OSError, FrameError) as exc:
            reply = {"problem": str(exc)}
        try:
            await stream.send_all(encode_frame(reply))
        except trio.BrokenResourceError as exc:
            log.warning("cannot report the takeover to the supervisor: %s", exc)
    return reply.get("problem")


async def _serve_request(ports: ProxyPorts, stream: trio.SocketStream) -> None:
    received: list[socket.socket] = []
    try:
        with trio.fail_after(REQUEST_TIMEOUT_S):
            request = await _receive_request(stream, received)
        if request.get("t") == "HandOff":
            await _hand_off(ports, stream, request, received)
        else:
            await stream.send_all(encode_frame(await _handle_request(ports, request, received)))
    except (OSError, FrameError, trio.BrokenResourceError, trio.TooSlowError) as exc:
        log.debug("dropped a control request: %r", exc)
    finally:
        for each in received:
            each.close()


async def _hand_off(
    ports: ProxyPorts, stream: trio.SocketStream, request: dict[str, Any], received: list[socket.socket]
) -> None:
    """Reply to a successor, and pass it the clients."""
    try:
        channels = requested_channels(request, received)
    except (ValueError, TypeError, KeyError) as exc:
        problem = f"it is out of file descriptors, or cannot parse the request ({exc})"
        await stream.send_all(encode_frame({"problem": problem}))
        return
    # The reply leads to a SIGTERM, whose drain must find the channels.
    ports.successors = channels
    try:
        await stream.send_all(encode_frame({}))
    finally:
        await ports.stop()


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
            return await _configure(ports, request, received)
        case other:
            return {"problem": f"unknown request {other!r}"}


async def _configure(
    ports: ProxyPorts,
    request: dict[str, Any],
    received: list[socket.socket],
    predecessors: Channels = NO_CHANNELS,
) -> dict[str, str]:
    with trio.move_on_after(VIEW_TIMEOUT_S):
        await ports.routes.is_known.wait()
    if not ports.routes.is_known.is_set():
        return {"problem": "it has not received the cluster's nodes from the bus"}
    sockets = tuple(received)
    received.clear()
    try:
        await ports.apply(ProxyConfig.from_plain(request), sockets, predecessors)
    except (ValueError, OSError) as exc:
        log.error("cannot apply the configuration: %s", exc)
        return {"problem": str(exc)}
    return {}
