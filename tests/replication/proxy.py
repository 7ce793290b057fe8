"""A TCP proxy between two servers that can cut their link or delay acknowledgements."""

import socket
import threading
from contextlib import suppress
from types import TracebackType
from typing import Self

RECEIVE_BYTES = 1 << 16


class Proxy:
    """Forwards connections to `target` until they are cut."""

    def __init__(self) -> None:
        self.target = 0
        """The port to which new connections are forwarded. If 0, they are closed immediately."""
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets: list[socket.socket] = []
        self._lock = threading.Lock()
        self.bytes_to_client = 0
        self.bytes_to_client_max: int | None = None
        """Cut connections once this many bytes have arrived from the target. None means no limit."""
        self._cuts_once = False
        self.acks_allowed = threading.Event()
        """While this event is clear, the client's REPLCONF ACK is held back."""
        self.acks_allowed.set()

    @property
    def port(self) -> int:
        """The listening port."""
        port: int = self._listener.getsockname()[1]
        return port

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        # Closing alone would leave the thread in `accept`, which can restart on a reused descriptor.
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.acks_allowed.set()
        self.cut()

    def cut(self) -> None:
        """Close all connections. New connections are still forwarded."""
        with self._lock:
            sockets, self._sockets = self._sockets, []
        for each in sockets:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def cut_after(self, count: int) -> None:
        """Close one connection after `count` more bytes from the target. New connections are still
        forwarded.
        """
        self._cuts_once = True
        self.bytes_to_client, self.bytes_to_client_max = 0, count

    def _accept(self) -> None:
        while True:
            try:
                client, _ = self._listener.accept()
            except OSError:
                return
            try:
                target = socket.create_connection(("127.0.0.1", self.target))
            except OSError:
                client.close()
                continue
            with self._lock:
                self._sockets += [client, target]
            threading.Thread(target=self._forward, args=(client, target, False), daemon=True).start()
            threading.Thread(target=self._forward, args=(target, client, True), daemon=True).start()

    def _forward(self, source: socket.socket, sink: socket.socket, to_client: bool) -> None:
        try:
            while data := source.recv(RECEIVE_BYTES):
                if to_client:
                    self.bytes_to_client += len(data)
                    limit = self.bytes_to_client_max
                    if limit is not None and self.bytes_to_client >= limit:
                        if self._cuts_once:
                            self.bytes_to_client_max = None
                        break
                elif b"\r\nACK\r\n" in data:
                    self.acks_allowed.wait()
                sink.sendall(data)
        except OSError:
            pass
        for each in (source, sink):
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
