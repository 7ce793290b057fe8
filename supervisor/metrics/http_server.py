"""A small HTTP/1.1 server on h11, with limits on request size, time and connection count."""

import logging
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus

import attrs
import h11
import trio

from pycluster.runtime.limited_log import LimitedLog
from pycluster.supervisor.metrics.outsiders import Peer

log = logging.getLogger(__name__)

HEAD_BYTES_MAX = 16 * 1024
CONNECTIONS_MAX = 32
"""The maximum number of concurrent connections. The oldest is closed to admit a new one."""
IDLE_TIMEOUT_S = 120.0
"""The idle timeout between two requests on a connection."""
SEND_TIMEOUT_S = 10.0
"""The timeout for sending a response."""


@attrs.frozen(kw_only=True)
class Request:
    """An HTTP request, with lowercase header names."""

    path: str
    headers: Mapping[str, str]
    peer: Peer


@attrs.frozen(kw_only=True)
class Response:
    """An HTTP response."""

    status: HTTPStatus = HTTPStatus.OK
    body: bytes = b""
    content_type: str = "text/plain; charset=utf-8"
    headers: Mapping[str, str] = attrs.field(factory=dict)

    def encode(self, connection: h11.Connection, *, with_body: bool) -> bytes:
        """Serialize the response as the next response on ``connection``."""
        headers = {"Content-Type": self.content_type, "Content-Length": str(len(self.body)), **self.headers}
        head = h11.Response(status_code=self.status, reason=self.status.phrase, headers=[*headers.items()])
        events = (head, h11.Data(data=self.body if with_body else b""), h11.EndOfMessage())
        return b"".join(connection.send(event) or b"" for event in events)


class HttpServer:
    """Serves GET and HEAD requests.

    Args:
        respond: The request handler.
    """

    def __init__(self, respond: Callable[[Request], Awaitable[Response]]) -> None:
        self._respond = respond
        self._connections: list[trio.CancelScope] = []
        self._limited_log = LimitedLog(log)

    async def serve(self, stream: trio.abc.Stream, peer: Peer) -> None:
        """Serve one connection until the client disconnects or the connection is dropped."""
        while len(self._connections) >= CONNECTIONS_MAX:
            self._connections.pop(0).cancel()
        with trio.CancelScope() as scope:
            self._connections.append(scope)
            connection = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
            try:
                while await self._handle_next_request(stream, connection, peer):
                    connection.start_next_cycle()
            except trio.BrokenResourceError:
                log.debug("an HTTP client disconnected")
            except trio.TooSlowError:
                self._limited_log.warning("closed the connection of an HTTP client that stopped reading")
            finally:
                if not scope.cancel_called:
                    self._connections.remove(scope)

    async def _handle_next_request(
        self, stream: trio.abc.Stream, connection: h11.Connection, peer: Peer
    ) -> bool:
        """Read one request and send its response. Return True if the connection can be reused."""
        with_body = True
        try:
            head = await _read_head(stream, connection)
            if head is None:
                return False
            with_body = head.method != b"HEAD"
            if not isinstance(connection.next_event(), h11.EndOfMessage):
                response = _error_response_with_close(
                    HTTPStatus.BAD_REQUEST, "a request must not have a body"
                )
            elif head.method in (b"GET", b"HEAD"):
                response = await self._response_to(_to_request(head, peer))
            else:
                response = Response(status=HTTPStatus.METHOD_NOT_ALLOWED, headers={"Allow": "GET, HEAD"})
        except h11.RemoteProtocolError as exc:
            # h11's message quotes the request, which may contain a password.
            text = f"expected an HTTP/1.1 request of at most {HEAD_BYTES_MAX} bytes"
            response = _error_response_with_close(HTTPStatus(exc.error_status_hint), text)
        with trio.fail_after(SEND_TIMEOUT_S):
            await stream.send_all(response.encode(connection, with_body=with_body))
        return connection.our_state is h11.DONE and connection.their_state is h11.DONE

    async def _response_to(self, request: Request) -> Response:
        """Call the handler, turning an exception into a 500 response, so that other pages such as `/ready`
        keep working.
        """
        try:
            return await self._respond(request)
        except Exception as exc:
            self._limited_log.warning("request for %r failed: %r", request.path, exc)
            return Response(
                status=HTTPStatus.INTERNAL_SERVER_ERROR, body=b"internal error; see metrics.log\n"
            )


async def _read_head(stream: trio.abc.Stream, connection: h11.Connection) -> h11.Request | None:
    """Read the next request line and headers; None if the client disconnects or exceeds
    ``IDLE_TIMEOUT_S``.
    """
    with trio.move_on_after(IDLE_TIMEOUT_S):
        while (event := connection.next_event()) is h11.NEED_DATA:
            # h11 limits the size of a request head only while the head is incomplete, so never buffer enough
            # bytes to complete an oversized head.
            capacity = HEAD_BYTES_MAX - len(connection.trailing_data[0])
            if capacity <= 0:
                raise h11.RemoteProtocolError(
                    "request head too long", HTTPStatus.REQUEST_HEADER_FIELDS_TOO_LARGE
                )
            connection.receive_data(bytes(await stream.receive_some(capacity)))
        return event if isinstance(event, h11.Request) else None
    return None


def _to_request(head: h11.Request, peer: Peer) -> Request:
    return Request(
        path=head.target.decode("latin-1").partition("?")[0],
        headers={name.decode("ascii"): value.decode("latin-1") for name, value in head.headers},
        peer=peer,
    )


def _error_response_with_close(status: HTTPStatus, text: str) -> Response:
    """Build an error response that closes the connection."""
    return Response(status=status, body=f"{text}\n".encode(), headers={"Connection": "close"})
