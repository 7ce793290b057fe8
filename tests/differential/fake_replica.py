"""A fake replica that stores no data and records the commands in a server's replication stream."""

import socket
import time
from types import TracebackType

import attrs
from differential.server import Server
from differential.wire import REPLY_TIMEOUT_S, FrameReader, Wire, WireError, encode

RECEIVE_BYTES_MAX = 1 << 20
ACK_INTERVAL_S = 0.05
MARKER = b"the end of what was replicated"
_IGNORED_COMMANDS = frozenset([b"PING", b"REPLCONF", b"SELECT", b"MULTI", b"EXEC"])


@attrs.define
class FakeReplica:
    """A replication connection that has sent PSYNC and skipped the snapshot."""

    _server: Server
    _socket: socket.socket = attrs.field(init=False)
    _reader: FrameReader = attrs.field(factory=FrameReader, init=False)
    _marker_count: int = attrs.field(default=0, init=False)
    _publisher: Wire = attrs.field(init=False)

    def __enter__(self) -> FakeReplica:
        self._publisher = self._server.connect()
        self._socket = socket.create_connection(("127.0.0.1", self._server.port), timeout=REPLY_TIMEOUT_S)
        # By default Valkey waits for more replicas before it creates the snapshot.
        self._publisher.call(b"CONFIG", b"SET", b"repl-diskless-sync-delay", b"0")
        self._socket.sendall(encode([b"REPLCONF", b"capa", b"eof"]))
        received = self._receive()
        self._socket.sendall(encode([b"PSYNC", b"?", b"-1"]))
        self._reader.feed(self._skip_snapshot(received))
        self._socket.settimeout(ACK_INTERVAL_S)
        # Until Valkey has reaped the snapshot child, FLUSHALL kills the child and disconnects its replicas.
        self.received()
        return self

    def __exit__(
        self, _kind: type[BaseException] | None, _error: BaseException | None, _trace: TracebackType | None
    ) -> None:
        self._socket.close()
        self._publisher.close()

    def received(self) -> list[list[bytes]]:
        """Return the commands replicated since the last call, except SELECT, MULTI, EXEC and heartbeats.

        Raises WireError if the server does not replicate the marker.
        """
        # Valkey disconnects a replica that has not acknowledged an offset for a minute.
        self._acknowledge()
        self._marker_count += 1
        mark = [b"PUBLISH", MARKER, b"%d" % self._marker_count]
        self._publisher.call(*mark)
        commands: list[list[bytes]] = []
        deadline_s = time.monotonic() + REPLY_TIMEOUT_S
        while True:
            while (frame := self._reader.next_frame()) is not None:
                args = [word.text for word in frame] or [frame.text]
                if args == mark:
                    return commands
                if args[0].upper() not in _IGNORED_COMMANDS:
                    commands.append(args)
            if time.monotonic() > deadline_s:
                raise WireError(f"the PUBLISH marker was not replicated; received so far: {commands}")
            try:
                self._reader.feed(self._receive())
            except TimeoutError:
                # After sending the snapshot, Valkey waits for an ACK before it starts streaming commands.
                self._acknowledge()

    def _acknowledge(self) -> None:
        self._socket.sendall(encode([b"REPLCONF", b"ACK", b"0"]))

    def _skip_snapshot(self, received: bytes) -> bytes:
        """Read to the end of the snapshot and return the bytes received after it."""
        while True:
            line, end, rest = received.partition(b"\r\n")
            if not end or line in (b"", b"\n"):
                # The primary sends newlines as keepalives while it creates the snapshot.
                received = rest if end else received.lstrip(b"\n") + self._receive()
            elif line.startswith(b"$EOF:"):
                return self._receive_until(rest, line.removeprefix(b"$EOF:"))
            elif line.startswith(b"$"):
                return self._receive_bytes(rest, int(line[1:]))
            elif line.startswith(b"-"):
                raise WireError(line.decode())
            else:
                received = rest.lstrip(b"\n")

    def _receive_until(self, received: bytes, mark: bytes) -> bytes:
        while mark not in received:
            received += self._receive()
        return received.partition(mark)[2]

    def _receive_bytes(self, received: bytes, count: int) -> bytes:
        while len(received) < count:
            received += self._receive()
        return received[count:]

    def _receive(self) -> bytes:
        received = self._socket.recv(RECEIVE_BYTES_MAX)
        if not received:
            raise WireError("the server closed the replication connection")
        return received
