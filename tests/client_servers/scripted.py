"""A fake server with scripted replies, for behaviour that a real server cannot produce on demand."""

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from typing import Any, Self

import hiredis

from pycluster.client import Address

Reply = bytes | None
"""The bytes to send. None closes the connection without a reply, and empty bytes send nothing."""

HOST = "127.0.0.1"
OK = b"+OK\r\n"
CLUSTER_DISABLED = b"-ERR This instance has cluster support disabled\r\n"
HANDSHAKE_REPLIES: dict[bytes, Reply] = {
    b"HELLO": b"%1\r\n+proto\r\n:3\r\n",
    b"CLIENT": OK,
    b"READONLY": OK,
    b"ONCE": b"-ERR unknown command 'ONCE', with args beginning with: \r\n",
}


class ScriptedServer:
    """A fake RESP server on a free port, with one thread per connection. Use it as a context manager.

    Args:
        script: maps a command's arguments to its reply. It is not called for handshake commands or CLUSTER
            SLOTS. If it returns an iterator, the reply is sent chunk by chunk.

    Attributes:
        received: the commands passed to `script`.
        handshake_replies: the replies to HELLO, CLIENT, READONLY and ONCE.
        slots: the reply to CLUSTER SLOTS. The default is the error of a standalone server.
        nodes: the reply to CLUSTER NODES. If None, that command is treated as CLUSTER SLOTS.
        slots_queries: the number of CLUSTER SLOTS commands received.
        connections: the number of connections accepted.
    """

    def __init__(self, script: Callable[[list[bytes]], Reply | Iterator[bytes]]) -> None:
        self.script = script
        self.received: list[list[bytes]] = []
        self.slots: Reply = CLUSTER_DISABLED
        self.handshake_replies: dict[bytes, Reply] = dict(HANDSHAKE_REPLIES)
        self.nodes: bytes | None = None
        self.slots_queries = 0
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
                    reply = self._reply_to(command)
                    if reply is None:
                        connection.shutdown(socket.SHUT_RDWR)
                        return
                    for part in [reply] if isinstance(reply, bytes) else reply:
                        connection.sendall(part)

    def _reply_to(self, command: list[bytes]) -> Reply | Iterator[bytes]:
        name = command[0].upper()
        if name in self.handshake_replies:
            return self.handshake_replies[name]
        if name == b"CLUSTER":
            if self.nodes is not None and command[1].upper() == b"NODES":
                return self.nodes
            self.slots_queries += 1
            return self.slots
        script = self.script  # a test may replace the script as soon as it sees the command
        self.received.append(command)
        return script(command)

    def count(self, *command: bytes) -> int:
        """Return how many times `command` was received."""
        return self.received.count(list(command))

    def push(self, data: bytes) -> None:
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


def slots_reply(*owners: Address) -> bytes:
    """Build a CLUSTER SLOTS reply that divides the slots evenly among the given nodes."""
    count = len(owners)
    rows = [
        b"*3\r\n:%d\r\n:%d\r\n*2\r\n$%d\r\n%s\r\n:%d\r\n"
        % (16_384 * index // count, 16_384 * (index + 1) // count - 1, len(HOST), HOST.encode(), owner.port)
        for index, owner in enumerate(owners)
    ]
    return b"*%d\r\n" % count + b"".join(rows)


def echo(command: list[bytes]) -> bytes:
    """Reply with the command's last argument."""
    return b"$%d\r\n%s\r\n" % (len(command[-1]), command[-1])


def reply_sequence(*replies: Reply) -> Callable[[list[bytes]], Reply]:
    """Return a script that sends these replies in order and then repeats the last one."""
    remaining: list[Any] = list(replies)

    def script(_: list[bytes]) -> Reply:
        reply: Reply = remaining.pop(0) if len(remaining) > 1 else remaining[0]
        return reply

    return script
