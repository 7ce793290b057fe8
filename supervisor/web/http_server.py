"""As much of HTTP as it takes to serve one page to few readers, who may be slow or silent."""

import logging
from collections.abc import Awaitable, Callable, Mapping
from http import HTTPStatus

import attrs
import trio

from pycluster.runtime.limited_log import LimitedLog

log = logging.getLogger(__name__)

HEAD_BYTES_MAX = 16 * 1024
READERS_MAX = 32
"""Connections at a time; the one that has been there for longest goes when there is another."""
IDLE_S = 120.0
"""How long a reader may keep a connection between two requests."""
SEND_S = 10.0
"""How long it may take to read the page."""


@attrs.frozen(kw_only=True)
class Request:
    """What is asked, with the headers' names in small letters, and whether it comes from this machine."""

    method: str
    path: str
    headers: Mapping[str, str]
    is_local: bool

    @property
    def keeps_connection(self) -> bool:
        """Whether there may be another request behind this one."""
        return self.headers.get("connection", "").lower() != "close"


@attrs.frozen(kw_only=True)
class Response:
    """What is answered."""

    status: HTTPStatus = HTTPStatus.OK
    body: bytes = b""
    content_type: str = "text/plain; charset=utf-8"
    headers: Mapping[str, str] = attrs.field(factory=dict)

    def encode(self, *, with_body: bool, keeps_connection: bool) -> bytes:
        """As it is sent."""
        headers = {
            "Content-Type": self.content_type,
            "Content-Length": str(len(self.body)),
            "Connection": "keep-alive" if keeps_connection else "close",
            **self.headers,
        }
        head = "".join(f"{name}: {value}\r\n" for name, value in headers.items())
        start = f"HTTP/1.1 {self.status} {self.status.phrase}\r\n{head}\r\n"
        return start.encode("latin-1") + (self.body if with_body else b"")


class BadRequestError(Exception):
    """That was no request, or none that is understood here."""


class HttpServer:
    """Answers GET and HEAD.

    Args:
        respond: Makes the answer to a request.
    """

    def __init__(self, respond: Callable[[Request], Awaitable[Response]]) -> None:
        self._respond = respond
        self._readers: dict[int, trio.CancelScope] = {}
        self._count = 0
        self._complaints = LimitedLog(log)

    async def serve(self, stream: trio.abc.Stream, *, is_local: bool) -> None:
        """Talk with a reader until it leaves, or has to."""
        while len(self._readers) >= READERS_MAX:
            self._readers.pop(next(iter(self._readers))).cancel()
        self._count += 1
        number = self._count
        with trio.CancelScope() as scope:
            self._readers[number] = scope
            try:
                while await self._answer_next(stream, is_local=is_local):
                    pass
            except trio.BrokenResourceError:
                log.debug("a reader has left")
            except trio.TooSlowError:
                self._complaints.warning("closed the connection of a reader that does not read")
            finally:
                self._readers.pop(number, None)

    async def _answer_next(self, stream: trio.abc.Stream, *, is_local: bool) -> bool:
        """Whether there may be another request."""
        keeps_connection = with_body = False
        try:
            request = await _read(stream, is_local=is_local)
            if request is None:
                return False
            keeps_connection, with_body = request.keeps_connection, request.method != "HEAD"
            if request.method in ("GET", "HEAD"):
                response = await self._response_to(request)
            else:
                response = Response(status=HTTPStatus.METHOD_NOT_ALLOWED, headers={"Allow": "GET, HEAD"})
        except BadRequestError as exc:
            with_body = True
            response = Response(status=HTTPStatus.BAD_REQUEST, body=f"{exc}\n".encode())
        with trio.fail_after(SEND_S):
            await stream.send_all(response.encode(with_body=with_body, keeps_connection=keeps_connection))
        return keeps_connection

    async def _response_to(self, request: Request) -> Response:
        """A page that cannot be made fails alone: the process serves others, ``/ready`` among them."""
        try:
            return await self._respond(request)
        except BadRequestError:
            raise
        except Exception as exc:
            self._complaints.warning("cannot answer %r: %r", request.path, exc)
            return Response(status=HTTPStatus.INTERNAL_SERVER_ERROR, body=b"see metrics.log\n")


async def _read(stream: trio.abc.Stream, *, is_local: bool) -> Request | None:
    """The next request; None if the reader has left, or is silent for too long."""
    data = b""
    with trio.move_on_after(IDLE_S):
        while b"\r\n\r\n" not in data:
            if len(data) > HEAD_BYTES_MAX:
                raise BadRequestError("the request is too long")
            received = await stream.receive_some(HEAD_BYTES_MAX)
            if not received:
                return None
            data += received
        return _parse(data, is_local=is_local)
    return None


def _parse(data: bytes, *, is_local: bool) -> Request:
    head, _, rest = data.partition(b"\r\n\r\n")
    first, *lines = head.decode("latin-1").split("\r\n")
    words = first.split(" ")
    if len(words) != 3 or not words[2].startswith("HTTP/1."):
        raise BadRequestError("this port speaks HTTP/1.1")
    headers = {
        name.strip().lower(): value.strip() for name, _, value in (line.partition(":") for line in lines)
    }
    if rest or headers.get("content-length", "0") != "0" or "transfer-encoding" in headers:
        raise BadRequestError("a request has no body here, and waits for the answer to the one before")
    if words[2] == "HTTP/1.0":
        headers.setdefault("connection", "close")
    return Request(method=words[0], path=words[1].partition("?")[0], headers=headers, is_local=is_local)
