"""The supervisor's control socket for the CLI, with one request and one reply per connection.

A request is a frame `{"v": 2, "t": NAME, ...}`, where NAME is for example `Ping`, `Status`, `Restart`,
`ApplyPlan`, `AddNodes`, `RemoveNode`, `Wait`, `Meet`, `GuestPassword`, `Recover` or `Down`. The reply's `"t"`
is `Report`, `Done` or `Refused` (with a `reason`). Some requests take minutes while nodes save and load data,
so the supervisor sends a `Working` heartbeat every second until it replies. Missing heartbeats therefore
indicate a hung supervisor, regardless of the request.
"""

import contextlib
import logging
import os
import socket
from collections.abc import Awaitable, Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any

import trio

from pycluster.runtime.frames import RECEIVE_BYTES, FrameDecoder, FrameError, FrameStream, encode_frame
from pycluster.runtime.polling import next_tick_s
from pycluster.runtime.sockets.private_socket import listen_privately
from pycluster.supervisor.errors import (
    InputError,
    LostSupervisorError,
    NoAnswerError,
    NotRunningError,
    SupervisorError,
)
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.monitoring.report.report import ClusterReport

log = logging.getLogger(__name__)

PROTOCOL_VERSION = 2
# How long the supervisor waits for a connected client to send its request.
REQUEST_TIMEOUT_S = 5
# The heartbeat interval during a request, and the timeout after which the supervisor is considered hung.
HEARTBEAT_INTERVAL_S = 1
HEARTBEAT_TIMEOUT_S = 10
# How often the supervisor checks whether its socket still exists.
SOCKET_CHECK_INTERVAL_S = 1
# How long an exiting supervisor waits for pending replies to be sent.
DRAIN_TIMEOUT_S = 1

Handler = Callable[[dict[str, Any]], Awaitable[dict[str, Any]]]


class ControlServer:
    """Listens on the control socket and passes each request to a handler."""

    def __init__(self, path: Path, handler: Handler, *, marker_file: Path) -> None:
        """Create the server without listening yet.

        Args:
            path: The socket path.
            handler: Maps a request to its reply. A `SupervisorError` becomes a `Refused` reply.
            marker_file: A file next to the socket that exists for as long as the directory does.
        """
        self._path = path
        self._marker_file = marker_file
        self._handler = handler
        self._is_stopping = False
        self._active_requests = 0
        self._request_done = trio.Event()

    def listen(self) -> trio.SocketListener:
        """Create the socket, accessible only to this user. The caller must hold the directory lock. Raises
        `OSError`.
        """
        return trio.SocketListener(trio.socket.from_stdlib_socket(listen_privately(self._path)))

    async def serve(self, listener: trio.SocketListener) -> None:
        """Serve requests until cancelled, recreating the socket if it is deleted."""
        async with trio.open_nursery() as handlers:
            while True:
                async with trio.open_nursery() as tasks:
                    tasks.start_soon(
                        partial(trio.serve_listeners, handler_nursery=handlers),
                        self._handle_connection,
                        [listener],
                    )
                    await self._wait_socket_deleted()
                    log.warning("%s was deleted; recreating it", self._path)
                    listener = self.listen()
                    tasks.cancel_scope.cancel()

    async def _wait_socket_deleted(self) -> None:
        """Wait until the socket is deleted while its directory remains. If the whole directory was moved, the
        socket still exists at the new location.
        """
        while True:
            await trio.sleep_until(next_tick_s(trio.current_time(), SOCKET_CHECK_INTERVAL_S))
            if not self._is_stopping and not self._path.exists() and self._marker_file.exists():
                return

    async def drain(self) -> None:
        """Wait up to `DRAIN_TIMEOUT_S` for the requests in progress to complete."""
        self._is_stopping = True
        with trio.move_on_after(DRAIN_TIMEOUT_S):
            while self._active_requests:
                await self._request_done.wait()

    async def _handle_connection(self, connection: trio.SocketStream) -> None:
        stream = FrameStream(connection)
        self._active_requests += 1
        try:
            with trio.fail_after(REQUEST_TIMEOUT_S):
                request = await stream.receive()
            if request is not None:
                await stream.send(
                    {"v": PROTOCOL_VERSION, **await self._reply_with_heartbeats(request, stream)}
                )
        except (trio.TooSlowError, trio.BrokenResourceError, FrameError) as exc:
            log.warning("dropped a control connection: %r", exc)
        except Exception:
            # A failing connection must not crash the supervisor.
            log.exception("dropped a control connection")
        finally:
            with trio.CancelScope(shield=True):
                await stream.aclose()
            self._active_requests -= 1
            self._request_done.set()
            self._request_done = trio.Event()

    async def _reply_with_heartbeats(self, request: dict[str, Any], stream: FrameStream) -> dict[str, Any]:
        """Compute the reply, sending a heartbeat every second in the meantime."""

        async def send_heartbeats() -> None:
            # The request is completed even if the client has disconnected.
            with contextlib.suppress(trio.BrokenResourceError):
                while True:
                    await trio.sleep(HEARTBEAT_INTERVAL_S)
                    await stream.send({"v": PROTOCOL_VERSION, "t": "Working"})

        async with trio.open_nursery() as tasks:
            tasks.start_soon(send_heartbeats)
            reply = await self._reply(request)
            tasks.cancel_scope.cancel()
        return reply

    async def _reply(self, request: dict[str, Any]) -> dict[str, Any]:
        if request.get("v") != PROTOCOL_VERSION:
            return _refusal("the running supervisor uses a different control protocol version")
        try:
            return await self._handler(request)
        except SupervisorError as exc:
            return _refusal(str(exc), is_input_error=isinstance(exc, InputError))
        except OSError as exc:
            # Report system errors, such as a full disk or descriptor exhaustion, as the CLI does.
            log.error("request %r failed: %s", request.get("t"), exc)
            return _refusal(str(exc))
        except Exception as exc:
            # A failing request must not crash the supervisor.
            log.exception("request %r failed", request.get("t"))
            return _refusal(f"{type(exc).__name__}: {exc}")


def _refusal(reason: str, *, is_input_error: bool = False) -> dict[str, Any]:
    """Build a `Refused` reply. The reason may quote input that is not UTF-8, which a frame cannot carry."""
    text = reason.encode("utf-8", "backslashreplace").decode()
    return {"t": "Refused", "reason": text, "input": is_input_error}


def request(
    path: Path, message: dict[str, Any], *, on_heartbeat: Callable[[], None] = lambda: None
) -> dict[str, Any]:
    """Send a request to the supervisor and block until it replies. Calls `on_heartbeat` on every heartbeat.

    Raises:
        NotRunningError: no supervisor is running.
        LostSupervisorError: the supervisor exited before replying.
        NoAnswerError: the supervisor sent nothing for `HEARTBEAT_TIMEOUT_S`.
        InputError: the supervisor rejected the request as invalid.
        SupervisorError: the request failed.
    """
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as connection:
            connection.settimeout(HEARTBEAT_TIMEOUT_S)
            connection.connect(os.fspath(path))
            connection.sendall(encode_frame({"v": PROTOCOL_VERSION, **message}))
            reply = _receive_reply(connection, on_heartbeat)
    except (TimeoutError, BlockingIOError) as exc:
        # `BlockingIOError` means that the listen backlog is full.
        raise NoAnswerError(f"the supervisor has not responded for {HEARTBEAT_TIMEOUT_S} s") from exc
    except OSError as exc:
        raise NotRunningError(f"no supervisor is listening at {path}") from exc
    except FrameError as exc:
        raise SupervisorError(f"invalid reply from the supervisor: {exc}") from exc
    if reply["t"] == "Refused":
        raise (InputError if reply["input"] else SupervisorError)(reply["reason"])
    return reply


def _receive_reply(connection: socket.socket, on_heartbeat: Callable[[], None]) -> dict[str, Any]:
    decoder = FrameDecoder()
    while (reply := decoder.next_frame()) is None or reply["t"] == "Working":
        if reply is not None:
            on_heartbeat()
        else:
            try:
                data = connection.recv(RECEIVE_BYTES)
            except ConnectionResetError:
                data = b""
            if not data:
                raise LostSupervisorError("the supervisor closed the connection")
            decoder.feed(data)
    return reply


def is_listening(path: Path) -> bool:
    """True if a supervisor is listening, even a hung one, regardless of the lock file."""
    try:
        request(path, {"t": "Ping"})
    except NotRunningError:
        return False
    except SupervisorError:
        pass
    return True


def request_report(path: Path) -> ClusterReport:
    """Fetch the supervisor's cluster report. Raises like `request`."""
    return ClusterReport.from_plain(request(path, {"t": "Status"})["report"])


@contextlib.contextmanager
def require_supervisor(path: Path, consequence: str) -> Iterator[None]:
    """Translate "no supervisor" errors into a message that states the `consequence` and how to start one."""
    try:
        yield
    except LostSupervisorError as exc:
        raise SupervisorError(
            "the supervisor exited before the operation finished; run "
            f"`{format_command('up', path)}` to start a new one, which resumes it"
        ) from exc
    except NotRunningError as exc:
        raise SupervisorError(
            f"no supervisor is running for this cluster, so {consequence}; start one with "
            f"`{format_command('up', path)}`"
        ) from exc
