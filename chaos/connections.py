"""Connections that send each request exactly once to one port: no retries and no redirects."""

import socket

from pycluster.chaos.access import Access
from pycluster.supervisor.monitoring.connections.exchange import (
    Exchange,
    log_in_blocking,
    pack_command,
    request_replies,
    run_exchange_blocking,
)
from pycluster.supervisor.monitoring.connections.probe import Target

REPLY_BYTES_MAX = 64 * 1024


class NotExecutedError(Exception):
    """The request certainly had no effect: it was not sent, or the server rejected it."""


class IndeterminateError(Exception):
    """The request may have taken effect, or may still do so."""


class Connection:
    """A socket that is opened on demand, and closed after any I/O error.

    With ``access``, it logs in as that user instead of using the target's secret.
    """

    def __init__(self, target: Target, timeout_s: float, access: Access | None = None) -> None:
        self._access = access
        self.target = target
        self._timeout_s = timeout_s
        self._socket: socket.socket | None = None

    def close(self) -> None:
        """Close the socket; the next request opens a new one."""
        if self._socket is not None:
            self._socket.close()
            self._socket = None

    def _prepare(self, connection: socket.socket) -> None:
        """Initialise a new connection."""

    def _run[T](self, exchange: Exchange[T]) -> T:
        """Run an exchange, connecting first if necessary."""
        try:
            if self._socket is None:
                self._socket = self.target.connect()
                self._socket.settimeout(self._timeout_s)
                self._prepare(self._socket)
        except OSError as exc:
            self.close()
            raise NotExecutedError(str(exc)) from exc
        try:
            return run_exchange_blocking(self._socket, exchange)
        except OSError as exc:
            self.close()
            raise IndeterminateError(str(exc)) from exc


class RespConnection(Connection):
    """A connection to a cluster port, a plain port or a proxy port."""

    def execute(self, *commands: tuple[str, ...]) -> list[object]:
        """Send a pipeline and return its replies, with errors as values.

        Raises:
            NotExecutedError: there is no connection.
            IndeterminateError: the connection broke or timed out.
        """
        request = b"".join(map(pack_command, commands))
        return self._run(request_replies(request, len(commands), bytes_max=REPLY_BYTES_MAX))

    def _prepare(self, connection: socket.socket) -> None:
        if self._access is None:
            log_in_blocking(connection, self.target.secret)
            return
        request = pack_command(("AUTH", self._access.user, self._access.password))
        [reply] = run_exchange_blocking(connection, request_replies(request, 1, bytes_max=REPLY_BYTES_MAX))
        if reply != "OK":
            raise ConnectionError(f"the login failed: {reply}")


class MemcachedConnection(Connection):
    """A connection that uses memcached's text protocol, for values without line breaks."""

    def execute(self, *lines: str) -> list[str]:
        """Send one request and return the lines of its reply; raises as :meth:`RespConnection.execute`."""
        return self._run(_request_memcached_reply("".join(f"{line}\r\n" for line in lines).encode()))

    def _prepare(self, connection: socket.socket) -> None:
        if self._access is not None:
            login = f"{self._access.user} {self._access.password}".encode()
            request = b"set login 0 0 %d\r\n%s\r\n" % (len(login), login)
            if (reply := run_exchange_blocking(connection, _request_memcached_reply(request))) != ["STORED"]:
                raise ConnectionError(f"the login failed: {reply[0]}")


def _request_memcached_reply(request: bytes) -> Exchange[list[str]]:
    reply = b""
    while not reply.endswith(b"\r\nEND\r\n" if reply.startswith(b"VALUE ") else b"\r\n"):
        if len(reply) > REPLY_BYTES_MAX:
            raise ConnectionError(f"the reply exceeds {REPLY_BYTES_MAX} bytes")
        if not (chunk := (yield b"" if reply else request)):
            raise ConnectionError("the server closed the connection")
        reply += chunk
    return reply.decode(errors="replace").splitlines()
