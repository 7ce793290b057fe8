"""A fake server with scripted replies, for behaviour that a real server cannot produce on demand."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from typing import Any, Self

import hiredis

from pycluster.client import Address

Answer = bytes | None
"""The bytes to send. None closes the connection without a reply, and empty bytes send nothing."""

HOST = "127.0.0.1"
OK = b"+OK\r\n"
ALONE = b"-ERR This instance has cluster support disabled\r\n"
GREETINGS: dict[bytes, Answer] = {b"HELLO": b"%1\r\n+proto\r\n:3\r\n", b"CLIENT": OK, b"READONLY": OK}


class ScriptedServer:
    """A fake RESP server on a free port, with one thread per connection. Use it as a context manager.

    Args:
        script: maps a command's arguments to its reply. It is not called for handshake commands or CLUSTER
            SLOTS. If it returns an iterator, the reply is sent chunk by chunk.

    Attributes:
        seen: the commands passed to `script`.
        greetings: the replies to HELLO, CLIENT and READONLY.
        slots: the reply to CLUSTER SLOTS. The default is the error of a standalone server.
        tables_asked: the number of CLUSTER SLOTS commands received.
        connections: the number of connections accepted.
    """

    def __init__(self, script: Callable[[list[bytes]], Answer | Iterator[bytes]]) -> None:
        self.script = script
        self.seen: list[list[bytes]] = []
        self.slots: Answer = ALONE
        self.greetings: dict[bytes, Answer] = dict(GREETINGS)
        self.tables_asked = 0
        self.connections = 0
        self._listener = socket.create_server((HOST, 0))
        self.address = Address(HOST, self._listener.getsockname()[1])
        self._open: list[socket.socket] = []
        self._thread = threading.Thread(target=self._accept, daemon=True)
        self._thread.start()

    def _accept(self) -> None:
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self.connections += 1
            self._open.append(connection)
            threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection: socket.socket) -> None:
        reader = hiredis.Reader()
        with contextlib.suppress(OSError), connection:
            while chunk := connection.recv(65_536):
                reader.feed(chunk)
                while (command := reader.gets()) is not False:
                    answer = self._answer(command)
                    if answer is None:
                        connection.shutdown(socket.SHUT_RDWR)
                        return
                    for piece in [answer] if isinstance(answer, bytes) else answer:
                        connection.sendall(piece)

    def _answer(self, command: list[bytes]) -> Answer | Iterator[bytes]:
        name = command[0].upper()
        if name in self.greetings:
            return self.greetings[name]
        if name == b"CLUSTER":
            self.tables_asked += 1
            return self.slots
        self.seen.append(command)
        return self.script(command)

    def count(self, *command: bytes) -> int:
        """Return how many times `command` was received."""
        return self.seen.count(list(command))

    def say(self, data: bytes) -> None:
        """Send unsolicited data on the newest connection."""
        self._open[-1].sendall(data)

    def break_connections(self) -> None:
        """Close every open connection, as a restart would."""
        for connection in self._open:
            with contextlib.suppress(OSError):
                connection.shutdown(socket.SHUT_RDWR)
        self._open.clear()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self._listener.shutdown(socket.SHUT_RDWR)
        self._listener.close()
        self.break_connections()
        self._thread.join()


def slots_of(*owners: Address) -> bytes:
    """Build a CLUSTER SLOTS reply that divides the slots evenly among the given nodes."""
    count = len(owners)
    rows = [
        b"*3\r\n:%d\r\n:%d\r\n*2\r\n$%d\r\n%s\r\n:%d\r\n"
        % (16_384 * index // count, 16_384 * (index + 1) // count - 1, len(HOST), HOST.encode(), owner.port)
        for index, owner in enumerate(owners)
    ]
    return b"*%d\r\n" % count + b"".join(rows)


def in_turn(*answers: Answer) -> Callable[[list[bytes]], Answer]:
    """Return a script that sends these replies in order and then repeats the last one."""
    left: list[Any] = list(answers)

    def script(_: list[bytes]) -> Answer:
        answer: Answer = left.pop(0) if len(left) > 1 else left[0]
        return answer

    return script
