"""Sends requests from nodes and the bus to the supervisor, over its socket in the cluster directory."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

import trio

from pycluster.runtime.frames import FrameError, FrameStream

SUPERVISOR_SOCKET = "supervisor.sock"
CONTROL_VERSION = 2
SILENCE_MAX_S = 10
"""The heartbeat timeout. A busy supervisor sends a heartbeat every second."""


class RefusedError(Exception):
    """The supervisor rejected the request or is unreachable. The message gives the reason.

    ``is_input`` is true if the request itself was invalid.
    """

    def __init__(self, text: str, *, is_input: bool = False) -> None:
        super().__init__(text)
        self.is_input = is_input


async def ask(directory: Path, request: Mapping[str, object]) -> Mapping[str, Any]:
    """Send a request to the cluster's supervisor and return its reply. Raises RefusedError."""
    try:
        async with FrameStream(await trio.open_unix_socket(directory / SUPERVISOR_SOCKET)) as frames:
            await frames.send({"v": CONTROL_VERSION, **request})
            answer: dict[str, Any] | None = {"t": "Working"}
            # Skip the heartbeats that precede the reply.
            while answer is not None and answer.get("t") == "Working":
                with trio.fail_after(SILENCE_MAX_S):
                    answer = await frames.receive()
    except trio.TooSlowError as exc:
        raise RefusedError("the supervisor of this node is not responding") from exc
    except (OSError, trio.BrokenResourceError, FrameError):
        answer = None
    if answer is None:
        raise RefusedError("no supervisor is running for this node: run `pycluster up` on its host")
    if answer.get("t") == "Refused":
        raise RefusedError(str(answer.get("reason", "")), is_input=bool(answer.get("input")))
    return answer
