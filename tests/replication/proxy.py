"""A TCP proxy between two servers, to cut the link between them and to hold it up."""

import socket
import threading
from contextlib import suppress
from types import TracebackType
from typing import Self

RECEIVE_BYTES = 1 << 16


class Proxy:
    """Carries connections to ``target`` until they are cut."""

    def __init__(self) -> None:
        self.target = 0
        """Port that new connections are carried to; 0: they are closed at once."""
        self._listener = socket.create_server(("127.0.0.1", 0))
        self._sockets: list[socket.socket] = []
        self._lock = threading.Lock()
        self.bytes_to_client = 0
        self.bytes_to_client_max: int | None = None
        """Connections are cut when so many bytes have come from the target; None: never."""
        self._cuts_once = False
        self.acknowledges = threading.Event()
        """While it is not set, the client's REPLCONF ACK waits."""
        self.acknowledges.set()

    @property
    def port(self) -> int:
        """Where it listens."""
        port: int = self._listener.getsockname()[1]
        return port

    def __enter__(self) -> Self:
        threading.Thread(target=self._accept, daemon=True).start()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._listener.close()
        self.acknowledges.set()
        self.cut()

    def cut(self) -> None:
        """End all connections; new ones are carried as before."""
        with self._lock:
            sockets, self._sockets = self._sockets, []
        for each in sockets:
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
            each.close()

    def cut_after(self, count: int) -> None:
        """End a connection when so many more bytes have come from the target; new ones are carried on."""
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
            threading.Thread(target=self._carry, args=(client, target, False), daemon=True).start()
            threading.Thread(target=self._carry, args=(target, client, True), daemon=True).start()

    def _carry(self, source: socket.socket, sink: socket.socket, to_client: bool) -> None:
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
                    self.acknowledges.wait()
                sink.sendall(data)
        except OSError:
            pass
        for each in (source, sink):
            with suppress(OSError):
                each.shutdown(socket.SHUT_RDWR)
