"""A minimal RESP connection that sends pre-encoded requests and counts or checks the replies."""

import itertools
import socket
from collections.abc import Iterable
from typing import Self

import hiredis

from pycluster.bench.definitions.kinds.loads import Command
from pycluster.bench.errors import BenchError
from pycluster.runtime.parsing.info import parse_info_fields

READ_BYTES = 1 << 20
TIMEOUT_S = 120.0


class Connection:
    """A blocking connection to a server, by default on the loopback interface.

    Raises:
        BenchError: The server closed the connection, replied with an error, or did not reply within
            ``TIMEOUT_S``.
    """

    def __init__(self, port: int, *, host: str = "127.0.0.1") -> None:
        self._socket = socket.create_connection((host, port), timeout=TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._reader = hiredis.Reader()
        self._received_bytes = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def fileno(self) -> int:
        """Return the socket's file descriptor."""
        return self._socket.fileno()

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, request: bytes) -> None:
        """Send the entire request, blocking until the server has accepted it."""
        self._socket.sendall(request)

    def receive(self, replies: int) -> None:
        """Read ``replies`` replies and raise if any is an error."""
        # This loop is timed, so it avoids a call of `next_reply` per reply.
        while replies:
            reply = self._reader.gets()
            if reply is False:
                self._reader.feed(self._read())
            elif isinstance(reply, hiredis.ReplyError):
                raise BenchError(f"the server replied with an error: {reply}")
            else:
                replies -= 1

    def receive_available(self) -> list[object]:
        """Block until data arrives, then return all complete replies and pub/sub messages."""
        self._reader.feed(self._read())
        received: list[object] = []
        while (reply := self._reader.gets()) is not False:
            received.append(reply)
        return received

    def sum_replies(self, replies: int) -> int:
        """Read ``replies`` integer replies and return their sum."""
        total = 0
        for _ in range(replies):
            if not isinstance(reply := self.next_reply(), int):
                raise BenchError(f"expected an integer reply, got {reply!r}")
            total += reply
        return total

    def skip(self, count: int) -> int:
        """Discard at least ``count`` bytes without parsing, and return how many extra bytes were read."""
        while count > 0:
            count -= len(self._read())
        return -count

    def run(self, commands: Iterable[Command]) -> None:
        """Send commands one at a time, waiting for each reply."""
        for command in commands:
            self.send(encode(command))
            self.receive(1)

    def run_batches(self, requests: Iterable[bytes], batch_size: int) -> None:
        """Send encoded commands in pipelines of ``batch_size``, waiting for the replies of each pipeline."""
        remaining = iter(requests)
        while batch := list(itertools.islice(remaining, batch_size)):
            self.send(b"".join(batch))
            self.receive(len(batch))

    def call(self, request: bytes) -> object:
        """Send one command and return its reply, which may be a ``hiredis.ReplyError``."""
        self.send(request)
        return self.next_reply()

    def info(self, section: str = "default") -> dict[str, str]:
        """Return the fields of a section of `INFO`."""
        if not isinstance(reply := self.call(encode(("INFO", section))), bytes):
            raise BenchError(f"INFO failed: {reply}")
        return parse_info_fields(reply.decode())

    def measure_reply_bytes(self, request: bytes, replies: int) -> int:
        """Send ``request`` and return the total size in bytes of its ``replies`` replies."""
        self.send(request)
        before = self._received_bytes
        self.receive(replies)
        return self._received_bytes - before

    def next_reply(self) -> object:
        """Return the next reply or pub/sub message, which may be a ``hiredis.ReplyError``."""
        while (reply := self._reader.gets()) is False:
            self._reader.feed(self._read())
        return reply

    def _read(self) -> bytes:
        try:
            data = self._socket.recv(READ_BYTES)
        except TimeoutError as exc:
            raise BenchError(f"the server did not reply within {TIMEOUT_S:.0f} s") from exc
        if not data:
            raise BenchError("the server closed the connection")
        self._received_bytes += len(data)
        return data


def execute(port: int, *commands: Command) -> None:
    """Run commands on a new connection. Raises `BenchError` if one fails."""
    with Connection(port) as connection:
        connection.run(commands)


def query_info(port: int) -> dict[str, str]:
    """Return the default fields of `INFO`, from a new connection."""
    with Connection(port) as connection:
        return connection.info()


def info_number(port: int, name: str) -> int:
    """Return an integer field of `INFO`."""
    return int(query_info(port)[name])


def encode(command: tuple[str | bytes | int, ...]) -> bytes:
    """Encode a command as a RESP array."""
    # hiredis accepts any number of arguments, but its type stub declares a one-element tuple.
    packed: bytes = hiredis.pack_command(command)  # type: ignore[arg-type]
    return packed
