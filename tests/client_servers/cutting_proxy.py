"""A TCP proxy that cuts a connection after a given number of bytes."""

import contextlib
import select
import socket
import threading
from typing import Self


class CuttingProxy:
    """Forwards connections to a server. After `cut`, one connection breaks in the middle of its data.

    Attributes:
        address: The address to connect to.
        has_cut: Whether the last `cut` has happened.
        drops_after_cut: How many of the connections that follow a cut are closed at once.
        round_trips: How often a reply has followed a request.
        request_bytes: The total size of the requests.
        reply_bytes: The total size of the replies.
    """

    def __init__(self, server: tuple[str, int]) -> None:
        self._server = server
        self._listener = socket.create_server(("127.0.0.1", 0))
        self.address: tuple[str, int] = self._listener.getsockname()
        self.has_cut = False
        self.drops_after_cut = self.round_trips = self.request_bytes = self.reply_bytes = 0
        self._direction, self._remaining, self._is_silent = "", 0, False
        threading.Thread(target=self._accept, daemon=True).start()

    def cut(self, direction: str, after_bytes: int, *, is_silent: bool = False) -> None:
        """Cut after this many more bytes of requests or of replies. A silent cut closes nothing."""
        self._direction, self._remaining, self._is_silent = direction, after_bytes, is_silent
        self.has_cut = False

    def _accept(self) -> None:
        with contextlib.suppress(OSError):
            while True:
                threading.Thread(target=self._forward, args=self._listener.accept()[:1], daemon=True).start()

    def _forward(self, client: socket.socket) -> None:
        if self.has_cut and self.drops_after_cut:
            self.drops_after_cut -= 1
            client.close()
            return
        with contextlib.suppress(OSError), client, socket.create_connection(self._server) as server:
            for end in (client, server):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            routes = {client: ("request", server), server: ("reply", client)}
            direction = ""
            while data := (source := select.select(list(routes), [], [])[0][0]).recv(65_536):
                if source is server:
                    self.round_trips += direction == "request"
                    self.reply_bytes += len(data)
                else:
                    self.request_bytes += len(data)
                direction, target = routes[source]
                if direction == self._direction:
                    if len(data) > self._remaining:
                        self._direction, self.has_cut = "", True
                        target.sendall(data[: self._remaining])
                        while self._is_silent and client.recv(65_536):
                            pass
                        return
                    self._remaining -= len(data)
                target.sendall(data)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
