"""Sends requests from nodes and the bus to the supervisor, over its socket in the cluster directory."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import trio

from pycluster.runtime.frames import FrameError, FrameStream

SUPERVISOR_SOCKET = "supervisor.sock"
CONTROL_VERSION = 2
HEARTBEAT_TIMEOUT_S = 10
"""The heartbeat timeout. A busy supervisor sends a heartbeat every second."""
NO_SUPERVISOR_ERROR = "no supervisor is running for this node: run `pycluster up` on its host"


class RefusedError(Exception):
    """The supervisor rejected the request or is unreachable. The message gives the reason.

    ``is_input_error`` is true if the request itself was invalid.
    """

    def __init__(self, text: str, *, is_input_error: bool = False) -> None:
        super().__init__(text)
        self.is_input_error = is_input_error


class NoSupervisorError(RefusedError):
    """No supervisor is listening."""


class UnknownOutcomeError(RefusedError):
    """The supervisor stopped responding, and may still carry out the request."""


class SupervisorExitedError(NoSupervisorError, UnknownOutcomeError):
    """The supervisor exited before replying, and may have carried out the request."""


async def request_supervisor(
    directory: Path, request: Mapping[str, object], *, heartbeat_timeout_s: float | None = None
) -> Mapping[str, Any]:
    """Send a request to the cluster's supervisor and return its reply. Raises RefusedError."""
    try:
        stream = await trio.open_unix_socket(directory / SUPERVISOR_SOCKET)
    except OSError as exc:
        raise NoSupervisorError(NO_SUPERVISOR_ERROR) from exc
    try:
        async with FrameStream(stream) as frames:
            await frames.send({"v": CONTROL_VERSION, **request})
            reply: dict[str, Any] | None = {"t": "Working"}
            # Skip the heartbeats that precede the reply.
            while reply is not None and reply.get("t") == "Working":
                with trio.fail_after(heartbeat_timeout_s or HEARTBEAT_TIMEOUT_S):
                    reply = await frames.receive()
    except trio.TooSlowError as exc:
        raise UnknownOutcomeError("the supervisor of this node is not responding") from exc
    except OSError, trio.BrokenResourceError, FrameError:
        reply = None
    if reply is None:
        raise SupervisorExitedError(NO_SUPERVISOR_ERROR)
    if reply.get("t") == "Refused":
        raise RefusedError(str(reply.get("reason", "")), is_input_error=bool(reply.get("input")))
    return reply
