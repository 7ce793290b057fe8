"""A plain connection that sends ready-made requests and counts or checks what comes back."""

import socket
from collections.abc import Iterable

import hiredis

from pycluster.bench.rows.kinds import Command
from pycluster.bench.servers import BenchError

READ_BYTES = 1 << 20
TIMEOUT_S = 120.0


class Connection:
    """One connection to a server on the loopback interface.

    Raises:
        BenchError: The server closed it, answered with an error, or did not answer within ``TIMEOUT_S``.
    """

    def __init__(self, port: int) -> None:
        self._socket = socket.create_connection(("127.0.0.1", port), timeout=TIMEOUT_S)
        self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self._reader = hiredis.Reader()

    def fileno(self) -> int:
        """The socket's descriptor."""
        return self._socket.fileno()

    def close(self) -> None:
        """Close the socket."""
        self._socket.close()

    def send(self, request: bytes) -> None:
        """Send bytes, however long the server takes to read them."""
        self._socket.sendall(request)

    def receive(self, replies: int) -> None:
        """Wait for so many replies; none may be an error."""
        while replies:
            reply = self._reader.gets()
            if reply is False:
                self._reader.feed(self._read())
            elif isinstance(reply, hiredis.ReplyError):
                raise BenchError(f"the server answered {reply}")
            else:
                replies -= 1

    def receive_waiting(self) -> list[object]:
        """What has come, after waiting for some if nothing has: replies or messages."""
        self._reader.feed(self._read())
        received: list[object] = []
        while (reply := self._reader.gets()) is not False:
            received.append(reply)
        return received

    def sum(self, replies: int) -> int:
        """Wait for so many replies, all of them numbers, and add them up."""
        total = 0
        while replies:
            reply = self._reader.gets()
            if reply is False:
                self._reader.feed(self._read())
            elif isinstance(reply, int):
                total += reply
                replies -= 1
            else:
                raise BenchError(f"the server answered {reply!r}")
        return total

    def skip(self, count: int) -> int:
        """Read so many bytes without a look at them; returns how many more came with them."""
        while count > 0:
            count -= len(self._read())
        return -count

    def run(self, commands: Iterable[Command]) -> None:
        """Send commands one after another and wait for each reply."""
        for command in commands:
            self.send(encode(command))
            self.receive(1)

    def ask(self, request: bytes) -> object:
        """Send one command and return its reply, which may be a ``hiredis.ReplyError``."""
        self.send(request)
        while (reply := self._reader.gets()) is False:
            self._reader.feed(self._read())
        return reply

    def measure_reply(self, request: bytes, replies: int) -> int:
        """Bytes of the replies to a request, of which there are so many."""
        self.send(request)
        total = 0
        while replies:
            reply = self._reader.gets()
            if reply is False:
                data = self._read()
                total += len(data)
                self._reader.feed(data)
            elif isinstance(reply, hiredis.ReplyError):
                raise BenchError(f"the server answered {reply}")
            else:
                replies -= 1
        return total

    def _read(self) -> bytes:
        try:
            data = self._socket.recv(READ_BYTES)
        except TimeoutError as exc:
            raise BenchError(f"no answer within {TIMEOUT_S:.0f} s") from exc
        if not data:
            raise BenchError("the server closed the connection")
        return data


def encode(command: Command) -> bytes:
    """A command as a RESP array."""
    # hiredis takes any number of words; its stub says one.
    packed: bytes = hiredis.pack_command(command)  # type: ignore[arg-type]
    return packed
