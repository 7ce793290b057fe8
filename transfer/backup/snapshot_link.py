"""Receives a point-in-time snapshot from a server by acting as a replica."""

import contextlib
import os
import socket
from collections.abc import Callable
from contextlib import AbstractContextManager

from pycluster.client import Address
from pycluster.client.options import ClientOptions
from pycluster.node._engine import RdbKeyCounter
from pycluster.node.replication.handshake import AccessRefusedError, Handshake, HandshakeError, ReplicaInfo
from pycluster.node.replication.primary_link import REPLICA_VERSION
from pycluster.runtime.member_login import INTERNAL_USER, new_login
from pycluster.transfer.errors import SourceError
from pycluster.transfer.freshness import Position
from pycluster.transfer.snapshot_framing import SnapshotFraming

READ_TIMEOUT_S = 60.0
"""The read timeout. A live server sends newlines as keepalives while it prepares the snapshot."""
RECEIVE_BYTES = 1024 * 1024
YIELD_INTERVAL_BYTES = 256 * 1024
"""A TLS read returns at most 16 KiB. On a busy host, yielding after each would forfeit most of the CPU."""


class SnapshotLink(AbstractContextManager["SnapshotLink"]):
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
        self._received = b""
        self._has_progress = True
        try:
            self._socket = socket.create_connection(
                options.dial_address(address), timeout=options.connect_timeout_s
            )
            self._socket.settimeout(READ_TIMEOUT_S)
            if options.ssl_context is not None:
                self._socket = options.ssl_context.wrap_socket(self._socket, server_hostname=address.host)
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc

    def begin(self) -> None:
        """Request a full sync, and return once the snapshot's point in time is fixed. Raises SourceError."""
        user, password = self._options.username or "", self._options.password
        login = new_login(password or "") if user == INTERNAL_USER else None
        replica_info = ReplicaInfo(
            user="" if password is None else user, password=password or "", is_snapshot_only=True
        )
        handshake = Handshake(replica_info, REPLICA_VERSION, login)
        try:
            to_send = handshake.begin()
            while handshake.start is None:
                if to_send:
                    self._socket.sendall(to_send)
                to_send = handshake.feed(self._receive())
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc
        except AccessRefusedError as exc:
            raise self._error(f"the server denied access for replication: {exc}") from exc
        except HandshakeError as exc:
            raise self._error(f"cannot start a full sync: {exc}") from exc
        self.position = Position(handshake.start.replication_id, handshake.start.offset)
        self._received = handshake.start.received

    def copy_to(self, write: Callable[[memoryview], object]) -> int | None:
        """Pass the RDB snapshot to ``write`` in chunks. Exceptions from ``write`` propagate.

        Returns:
            The number of keys in the snapshot, or None if it has an unknown RDB version or value type.

        Raises:
            SourceError: the connection was lost, or the server sent invalid data.
        """
        framing, counter, data = SnapshotFraming(), RdbKeyCounter(), self._received
        yielded_bytes = 0
        while True:
            try:
                chunk, _commands = framing.feed(data)
                counter.feed(chunk)
            except ValueError as exc:
                raise self._error(f"the snapshot is corrupt: {exc}") from exc
            except SourceError as exc:
                raise self._error(str(exc)) from exc
            if chunk:
                write(memoryview(chunk))
                self.received_bytes += len(chunk)
            if self.received_bytes >= yielded_bytes + YIELD_INTERVAL_BYTES:
                yielded_bytes = self.received_bytes
                # If this process shares a core with a node, the node's clients would otherwise wait for the
                # next scheduler tick (4 ms or more).
                os.sched_yield()
            if framing.is_done:
                return counter.keys
            data = self._receive()

    def keep_alive(self) -> None:
        """Send a keepalive if nothing has been read since the previous call, to prevent a server timeout.

        A link that makes progress must send nothing. The server closes its socket once the rest of the
        snapshot is in the kernel's buffer, and a keepalive then causes a TCP reset that discards that rest.
        """
        is_stalled, self._has_progress = not self._has_progress, False
        # Skipped with TLS: a TLS socket must not be written to while another thread is reading from it.
        if is_stalled and self._options.ssl_context is None:
            with contextlib.suppress(OSError):
                self._socket.send(b"\n", socket.MSG_DONTWAIT)

    def abort(self) -> None:
        """Shut down the socket so that the reading thread fails with an error."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RDWR)

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    def close(self) -> None:
        """Close the connection."""
        self._socket.close()

    def _receive(self) -> bytes:
        try:
            received = self._socket.recv(RECEIVE_BYTES)
        except OSError as exc:
            raise self._error(exc.strerror or str(exc)) from exc
        if not received:
            raise self._error("the server closed the connection before the snapshot was complete")
        self._has_progress = True
        return received

    def _error(self, reason: str) -> SourceError:
        return SourceError(f"{self.address}: {reason}")
