"""Request sessions. A session is one connection together with its pending requests."""

import logging
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractContextManager, closing, contextmanager

from pycluster.bus.pubsub.hub import FrameSender
from pycluster.bus.requests.forwarding import Connect, RequestForwarder
from pycluster.bus.requests.request_handler import Request, RequestHandler, Session
from pycluster.bus.runner.runner import HostRunner
from pycluster.cluster.map.cluster_map import Incarnation
from pycluster.cluster.messages.local import UnknownMessageError, decode, encode
from pycluster.cluster.messages.requests import RequestDone
from pycluster.runtime.frames import FrameStream
from pycluster.runtime.limited_log import LimitedLog

log = logging.getLogger(__name__)

UNSUPPORTED_REQUEST_ERROR = "the bus runs an older version that does not support this request"

SendReply = Callable[[object], Awaitable[None]]
"""Sends a reply to the requester."""


class SessionManager:
    """State shared by all sessions: the request handler and the route to the coordinator.

    Args:
        runner: Drives the host's state machine.
        get_connect: Returns the function that connects to other hosts, or None if there is currently none.
    """

    def __init__(self, runner: HostRunner, get_connect: Callable[[], Connect | None]) -> None:
        self.handler = RequestHandler(runner)
        self._runner = runner
        self._get_connect = get_connect
        self._limited_log = LimitedLog(log)

    async def receive_known_message(self, frames: FrameStream) -> object | None:
        """Return the next message of a known type, or None when the connection closes.

        A newer version may send unknown types. These are skipped, with an error reply if they carry a request
        number.
        """
        while (frame := await frames.receive()) is not None:
            try:
                return decode(frame)
            except UnknownMessageError as exc:
                self._limited_log.warning("ignored a message from a newer version: %s", exc)
                if type(number := exc.fields.get("number")) is int and number >= 0:
                    await frames.send(
                        encode(RequestDone(request_id=number, problem=UNSUPPORTED_REQUEST_ERROR))
                    )
        return None

    def open_local(self, send_reply: SendReply) -> AbstractContextManager[Session]:
        """Open a session that handles all requests locally, without forwarding. See :meth:`open`."""
        return closing(self.handler.open_session(send_reply))

    @contextmanager
    def open(
        self, send_reply: SendReply, incarnation: Incarnation | None = None
    ) -> Iterator[Callable[[object], bool]]:
        """Open a session with a node incarnation, or with a process acting for the host.

        Yields a function that handles a message if it is a request, and returns whether it did. Pending
        requests are cancelled when the session closes.
        """
        runner = self._runner
        connect, tasks = self._get_connect(), self.handler.tasks
        with (
            self.open_local(send_reply) as requests,
            closing(
                RequestForwarder(runner, connect, tasks, incarnation, send_reply, requests.handle)
            ) as forwarder,
        ):

            def try_handle(message: object) -> bool:
                if forwarder.try_forward(message):
                    return True
                if isinstance(message, Request):
                    requests.handle(message)
                    return True
                return False

            yield try_handle


def reply_sender(frames: FrameSender) -> SendReply:
    """Return a function that sends replies directly on `frames`."""
    return lambda message: frames.send(encode(message))
