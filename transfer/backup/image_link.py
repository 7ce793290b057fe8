"""A server's data as it was at one moment, received as a replica would receive it."""

import contextlib
import os
import re
import socket
from collections.abc import Callable

from pycluster.client import Address
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import pack
from pycluster.node.replication.replication import REPLICA_VERSION
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position

SILENCE_MAX_S = 60.0
"""A server that says nothing for so long is gone: while it makes ready, it sends line breaks."""
RECEIVE_BYTES = 1024 * 1024
LINE_BYTES_MAX = 4_096
MARK_BYTES = 40
_FULL_RESYNC = re.compile(rb"\+FULLRESYNC (\w+) (\d{1,20})")
_LOGIN_WANTED = (b"-NOAUTH", b"-NOPERM", b"-WRONGPASS")


class ImageLink:
    """One image from one server; blocks, in a thread of its own. To be used as a context.

    Args:
        address: whose data it is.
        options: how the server lets us in.

    Attributes:
        position: The replication position of the snapshot, set by `begin`.
    """

    def __init__(self, address: Address, options: ClientOptions) -> None:
        self.address = address
        self.received_bytes = 0
        self.position = Position("", 0)
        self._options = options
        self._received = bytearray()
        try:
            self._socket = socket.create_connection(address, timeout=options.connect_timeout_s)
            self._socket.settimeout(SILENCE_MAX_S)
            if options.ssl_context is not None:
                self._socket = options.ssl_context.wrap_socket(self._socket, server_hostname=address.host)
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc

    def begin(self) -> None:
        """Return when it is settled of which moment the image is; raises SourceError."""
        try:
            self._introduce()
            self._socket.sendall(pack(("PSYNC", "?", "-1")))
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc
        if not (reply := _FULL_RESYNC.match(line := self._next_line())):
            raise self._error(f"it gives no copy of its data: {_shown(line)}")
        self.position = Position(reply[1].decode(), int(reply[2]))

    def copy_to(self, write: Callable[[memoryview], object]) -> None:
        """Hand over the image, which is an RDB file, piece by piece; raises what ``write`` does.

        Raises:
            SourceError: the server has gone, or does not keep to the protocol.
        """
        line = self._next_line()
        if line.startswith(b"$EOF:") and len(line) == 5 + MARK_BYTES:
            self._copy_to_mark(line[5:], write)
        elif line.startswith(b"$") and line[1:].isdigit():
            self._copy_bytes(int(line[1:]), write)
        else:
            raise self._error(f"it announces its data with {_shown(line)}")

    def keep_alive(self) -> None:
        """Show that we are there, though what we have received is written slowly."""
        # Not by TLS: a connection that one thread reads, no other may write to.
        if self._options.ssl_context is None:
            with contextlib.suppress(OSError):
                self._socket.send(b"\n", socket.MSG_DONTWAIT)

    def abort(self) -> None:
        """Have the thread that reads end with an error."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> "ImageLink":
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def close(self) -> None:
        """Let the server go."""
        self._socket.close()

    def _introduce(self) -> None:
        """Log in, and say that only the image is wanted; servers before Redis 7 do not know that word."""
        words: list[tuple[str, ...]] = []
        if self._options.password is not None:
            user = (self._options.username,) if self._options.username else ()
            words.append(("AUTH", *user, self._options.password))
        words += [("REPLCONF", "capa", "eof"), ("REPLCONF", "rdb-only", "1")]
        # Valkey 9 refuses to send hash-field expiries to a replica of unknown version.
        words.append(("REPLCONF", "version", REPLICA_VERSION))
        self._socket.sendall(b"".join(map(pack, words)))
        for each in words:
            line = self._next_line()
            if line.startswith(_LOGIN_WANTED) or (line.startswith(b"-") and each[0] == "AUTH"):
                raise self._error(f"it does not let us copy its data: {_shown(line)}")

    def _next_line(self) -> bytes:
        """The next line with something in it."""
        while True:
            line, found, rest = self._received.partition(b"\n")
            if found:
                self._received = rest
                if line := line.rstrip(b"\r"):
                    return bytes(line)
                continue
            if len(self._received) > LINE_BYTES_MAX:
                raise self._error(f"it answers with {_shown(bytes(self._received))}")
            view = memoryview(bytearray(LINE_BYTES_MAX))
            self._received += view[: self._receive_into(view)]

    def _copy_to_mark(self, mark: bytes, write: Callable[[memoryview], object]) -> None:
        """Hand over what comes before the mark. Nothing comes behind it until we say that we have it all."""
        buffer = bytearray(RECEIVE_BYTES)
        view = memoryview(buffer)
        held = len(self._received)
        buffer[:held] = self._received
        while not buffer.endswith(mark, 0, held):
            # What may be the beginning of the mark is kept back.
            ready = max(held - MARK_BYTES, 0)
            self._hand_over(view[:ready], write)
            buffer[: held - ready] = buffer[ready:held]
            held -= ready
            held += self._receive_into(view[held:])
        self._hand_over(view[: held - MARK_BYTES], write)

    def _copy_bytes(self, count: int, write: Callable[[memoryview], object]) -> None:
        first = bytes(self._received[:count])
        self._hand_over(memoryview(first), write)
        view = memoryview(bytearray(RECEIVE_BYTES))
        while self.received_bytes < count:
            got = self._receive_into(view[: count - self.received_bytes])
            self._hand_over(view[:got], write)

    def _receive_into(self, view: memoryview) -> int:
        try:
            got = self._socket.recv_into(view)
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc
        if not got:
            raise self._error("it has closed the connection before all was copied")
        return got

    def _hand_over(self, view: memoryview, write: Callable[[memoryview], object]) -> None:
        if view:
            write(view)
            self.received_bytes += len(view)
            # On a node's core, its clients would otherwise wait for the kernel's next tick, 4 ms or more.
            os.sched_yield()

    def _error(self, reason: str) -> SourceError:
        return SourceError(f"{self.address}: {reason}")


def _shown(line: bytes) -> str:
    return line[:200].decode("utf-8", "replace").lstrip("-")
