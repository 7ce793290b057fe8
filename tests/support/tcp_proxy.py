"""A TCP proxy on loopback that cuts, delays, holds and counts traffic, and can terminate TLS."""

import socket
import ssl
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from pathlib import Path
from typing import Literal, Self

import attrs

from pycluster.client import Address

HOST = "127.0.0.1"
RECEIVE_BYTES = 1 << 16

Direction = Literal["request", "reply"]


@attrs.define
class _Cut:
    direction: Direction
    remaining_bytes: int
    is_silent: bool


@attrs.define
class _Connection:
    last_direction: Direction | None = None
    cut: _Cut | None = None


class TcpProxy:
    """Context manager that forwards connections from `address` to a server.

    Args:
        target: The server's address.
        tls: The certificate and key with which the proxy terminates TLS.
        delay_s: The delay of everything that a client sends. It cannot be combined with `tls`.

    Attributes:
        target_port: The port to which new connections are forwarded. If it is 0, they are closed at once.
        has_cut: Whether the last `cut` has happened.
        drops_after_cut: How many of the connections that follow a cut are closed at once.
        round_trips: How often a reply has followed a request.
        request_bytes: The total size of the requests.
        reply_bytes: The total size of the replies.
    """

    def __init__(
        self, target: tuple[str, int] = (HOST, 0), tls: tuple[Path, Path] | None = None, *, delay_s: float = 0
    ) -> None:
        self._target_host, self.target_port = target
        self._delay_s = delay_s
        self._context: ssl.SSLContext | None = None
        if tls is not None:
            self._context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
            self._context.load_cert_chain(*tls)
        self._listener = socket.create_server((HOST, 0))
        self.address = Address(*self._listener.getsockname())
        self.port = self.address.port
        self.has_cut = False
        self.drops_after_cut = self.round_trips = self.request_bytes = self.reply_bytes = 0
        self._lock = threading.Lock()
        self._sockets: set[socket.socket] = set()
        self._next_cut: _Cut | None = None
        self._hold: tuple[bytes, threading.Event] | None = None

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(self, *exc_info: object) -> None:
        # Closing alone would leave the thread in `accept`, which can restart on a reused descriptor.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.close_connections()

    def cut(self, direction: Direction, after_bytes: int, *, is_silent: bool = False) -> None:
        """Cut one connection after this many more bytes in a direction. A silent cut closes nothing."""
        with self._lock:
            self._next_cut, self.has_cut = _Cut(direction, after_bytes, is_silent), False

    def close_connections(self) -> None:
        """Close all connections. New connections are still forwarded."""
        with self._lock:
            _shut_down(*self._sockets)

    @contextmanager
    def holding(self, marker: bytes) -> Iterator[None]:
        """Hold back each request that contains `marker`, and those after it, until the block exits."""
        released = threading.Event()
        self._hold = marker, released
        try:
            yield
        finally:
            released.set()

    def _accept(self) -> None:
        with suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                if self.has_cut and self.drops_after_cut:
                    self.drops_after_cut -= 1
                    client.close()
                else:
                    threading.Thread(target=self._serve, args=(client,), daemon=True).start()

    def _serve(self, client: socket.socket) -> None:
        with suppress(OSError), ExitStack() as stack:
            if self._context is not None:
                client = self._context.wrap_socket(client, server_side=True)
            stack.enter_context(self._registered(client))
            server = socket.create_connection((self._target_host, self.target_port))
            stack.enter_context(self._registered(server))
            connection = _Connection()
            replies = threading.Thread(
                target=self._forward, args=(connection, "reply", server, client), daemon=True
            )
            replies.start()
            self._forward(connection, "request", client, server)
            replies.join()

    @contextmanager
    def _registered(self, end: socket.socket) -> Iterator[None]:
        with end:
            end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            with self._lock:
                self._sockets.add(end)
            try:
                yield
            finally:
                with self._lock:
                    self._sockets.remove(end)

    def _forward(
        self, connection: _Connection, direction: Direction, source: socket.socket, sink: socket.socket
    ) -> None:
        with suppress(OSError):
            while data := self._receive(source, direction):
                if connection.cut is None:
                    data, is_last = self._admit(connection, direction, data)
                    sink.sendall(data)
                    if is_last:
                        break
        # After a silent cut, the client must not notice that the server has closed the connection.
        if direction == "request" or connection.cut is None or not connection.cut.is_silent:
            _shut_down(source, sink)

    def _receive(self, source: socket.socket, direction: Direction) -> bytes:
        if direction == "request" and self._delay_s and source.recv(1, socket.MSG_PEEK):
            time.sleep(self._delay_s)
        data = source.recv(RECEIVE_BYTES)
        if direction == "request" and self._hold is not None:
            marker, released = self._hold
            if marker in data:
                released.wait()
        return data

    def _admit(self, connection: _Connection, direction: Direction, data: bytes) -> tuple[bytes, bool]:
        """Count `data`. Return the part to forward, and whether the connection must then be closed."""
        with self._lock:
            if direction == "reply":
                self.round_trips += connection.last_direction == "request"
                self.reply_bytes += len(data)
            else:
                self.request_bytes += len(data)
            connection.last_direction = direction
            if (cut := self._next_cut) is None or cut.direction != direction:
                return data, False
            if len(data) <= cut.remaining_bytes:
                cut.remaining_bytes -= len(data)
                return data, False
            connection.cut, self._next_cut, self.has_cut = cut, None, True
            return data[: cut.remaining_bytes], not cut.is_silent


def _shut_down(*ends: socket.socket) -> None:
    for end in ends:
        with suppress(OSError):
            # `SSLSocket.shutdown` would also discard the TLS state, which another thread may be using.
            socket.socket.shutdown(end, socket.SHUT_RDWR)
