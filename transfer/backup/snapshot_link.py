"""Receives a point-in-time snapshot from a server by acting as a replica."""

import contextlib
import os
import re
import socket
from collections.abc import Callable

from pycluster.client import Address
from pycluster.client.options import ClientOptions
from pycluster.client.protocol.resp import pack
from pycluster.node.replication.primary_link import REPLICA_VERSION
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position

READ_TIMEOUT_S = 60.0
"""The read timeout. A live server sends newlines as keepalives while it prepares the snapshot."""
RECEIVE_BYTES = 1024 * 1024
LINE_BYTES_MAX = 4_096
EOF_MARK_BYTES = 40
_FULL_RESYNC = re.compile(rb"\+FULLRESYNC (\w+) (\d{1,20})")
_AUTH_ERRORS = (b"-NOAUTH", b"-NOPERM", b"-WRONGPASS")


class SnapshotLink:
    """A blocking connection that receives one snapshot, meant for a worker thread. A context manager.

    Args:
        address: the server's address.
        options: the credentials, TLS context and connect timeout.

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
            self._socket.settimeout(READ_TIMEOUT_S)
            if options.ssl_context is not None:
                self._socket = options.ssl_context.wrap_socket(self._socket, server_hostname=address.host)
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc

    def begin(self) -> None:
        """Request a full sync, and return once the snapshot's point in time is fixed. Raises SourceError."""
        try:
            self._handshake()
            self._socket.sendall(pack(("PSYNC", "?", "-1")))
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc
        if not (reply := _FULL_RESYNC.match(line := self._next_line())):
            raise self._error(f"the server refused a full sync: {_to_printable(line)}")
        self.position = Position(reply[1].decode(), int(reply[2]))

    def copy_to(self, write: Callable[[memoryview], object]) -> None:
        """Pass the RDB snapshot to ``write`` in chunks. Exceptions from ``write`` propagate.

        Raises:
            SourceError: the connection was lost, or the server violated the protocol.
        """
        line = self._next_line()
        if line.startswith(b"$EOF:") and len(line) == 5 + EOF_MARK_BYTES:
            self._copy_until_eof_mark(line[5:], write)
        elif line.startswith(b"$") and line[1:].isdigit():
            self._copy_bytes(int(line[1:]), write)
        else:
            raise self._error(f"unexpected snapshot header: {_to_printable(line)}")

    def keep_alive(self) -> None:
        """Send a keepalive so that the server does not time out the link while the output is slow."""
        # Skipped with TLS: a TLS socket must not be written to while another thread is reading from it.
        if self._options.ssl_context is None:
            with contextlib.suppress(OSError):
                self._socket.send(b"\n", socket.MSG_DONTWAIT)

    def abort(self) -> None:
        """Shut down the socket so that the reading thread fails with an error."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def __enter__(self) -> "SnapshotLink":
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def _handshake(self) -> None:
        """Authenticate and request only the snapshot. Servers before Redis 7 do not support ``rdb-only``."""
        commands: list[tuple[str, ...]] = []
        if self._options.password is not None:
            user = (self._options.username,) if self._options.username else ()
            commands.append(("AUTH", *user, self._options.password))
        commands += [("REPLCONF", "capa", "eof"), ("REPLCONF", "rdb-only", "1")]
        # Valkey 9 refuses to send hash-field expiries to a replica of unknown version.
        commands.append(("REPLCONF", "version", REPLICA_VERSION))
        self._socket.sendall(b"".join(map(pack, commands)))
        for each in commands:
            line = self._next_line()
            if line.startswith(_AUTH_ERRORS) or (line.startswith(b"-") and each[0] == "AUTH"):
                raise self._error(f"the server denied access for replication: {_to_printable(line)}")

    def _next_line(self) -> bytes:
        """Read the next non-empty line."""
        while True:
            line, found, rest = self._received.partition(b"\n")
            if found:
                self._received = rest
                if line := line.rstrip(b"\r"):
                    return bytes(line)
                continue
            if len(self._received) > LINE_BYTES_MAX:
                raise self._error(f"unexpected reply: {_to_printable(bytes(self._received))}")
            view = memoryview(bytearray(LINE_BYTES_MAX))
            self._received += view[: self._receive_into(view)]

    def _copy_until_eof_mark(self, mark: bytes, write: Callable[[memoryview], object]) -> None:
        """Copy everything before the EOF marker. The server sends nothing after the marker until the replica
        acknowledges.
        """
        buffer = bytearray(RECEIVE_BYTES)
        view = memoryview(buffer)
        buffered = len(self._received)
        buffer[:buffered] = self._received
        while not buffer.endswith(mark, 0, buffered):
            # Hold back the last bytes, which may be the start of the marker.
            ready = max(buffered - EOF_MARK_BYTES, 0)
            self._write_chunk(view[:ready], write)
            buffer[: buffered - ready] = buffer[ready:buffered]
            buffered -= ready
            buffered += self._receive_into(view[buffered:])
        self._write_chunk(view[: buffered - EOF_MARK_BYTES], write)

    def _copy_bytes(self, count: int, write: Callable[[memoryview], object]) -> None:
        first = bytes(self._received[:count])
        self._write_chunk(memoryview(first), write)
        view = memoryview(bytearray(RECEIVE_BYTES))
        while self.received_bytes < count:
            received = self._receive_into(view[: count - self.received_bytes])
            self._write_chunk(view[:received], write)

    def _receive_into(self, view: memoryview) -> int:
        try:
            received = self._socket.recv_into(view)
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc
        if not received:
            raise self._error("the server closed the connection before the snapshot was complete")
        return received

    def _write_chunk(self, view: memoryview, write: Callable[[memoryview], object]) -> None:
        if view:
            write(view)
            self.received_bytes += len(view)
            # If this process shares a core with a node, the node's clients would otherwise wait for the next
            # scheduler tick (4 ms or more).
            os.sched_yield()

    def _error(self, reason: str) -> SourceError:
        return SourceError(f"{self.address}: {reason}")


def _to_printable(line: bytes) -> str:
    return line[:200].decode("utf-8", "replace").lstrip("-")
