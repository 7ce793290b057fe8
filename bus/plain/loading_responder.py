"""Replies to clients on a plain port while its shard has no primary.

A failover usually finishes before clients notice, so they wait in the kernel's accept queue. If it takes
longer, for example when all nodes were lost and must load their files, each client gets a LOADING error. Most
clients retry automatically after that error.
"""

import socket
import struct
from collections.abc import Callable, Mapping, Sequence

import trio

from pycluster.cluster.view import ClusterView, Role
from pycluster.runtime.sockets.client_sockets import port_of

GRACE_PERIOD_S = 2.0
"""How long a shard must be without a primary before clients get a LOADING error."""
NO_PORTS: Mapping[int, int] = frozendict()
CLIENT_TIMEOUT_S = 1.0
"""Time limit for one client to send a request and read the reply."""
CLIENTS_MAX = 1_000
"""Maximum number of clients served concurrently. Further clients wait."""
RECEIVE_BYTES = 64 * 1024
LOADING_REPLY = b"-LOADING Valkey is loading the dataset in memory\r\n"
MEMCACHED_LOADING_REPLY = b"SERVER_ERROR the data is being loaded\r\n"
BINARY_HEADER = struct.Struct(">BB4xHI4s8x")
"""A memcached binary protocol header: magic, opcode, status, body length and opaque."""
BINARY_REQUEST, BINARY_RESPONSE, TEMPORARY_FAILURE = 0x80, 0x81, 0x86


class LoadingResponder:
    """Replies with LOADING errors on ports whose shard has no primary, while :meth:`run` is running.

    Args:
        descriptors: File descriptors of the plain ports' listening sockets.
        view: Returns the latest view.
        changed: Returns an event that is set at the next view change.
        memcached: Maps each memcached port to the plain port of its shard.
    """

    def __init__(
        self,
        descriptors: Sequence[int],
        view: Callable[[], ClusterView],
        changed: Callable[[], trio.Event],
        memcached: Mapping[int, int] = NO_PORTS,
    ) -> None:
        self._sockets = [socket.socket(fileno=each) for each in descriptors]
        self._view = view
        self._changed = changed
        self._memcached = memcached
        self._served: dict[int, trio.CancelScope] = {}
        self._client_limiter = trio.CapacityLimiter(CLIENTS_MAX)

    async def run(self) -> None:
        """Re-evaluate which ports to serve after each view change, until cancelled."""
        async with trio.open_nursery() as tasks:
            while True:
                changed = self._changed()
                unavailable = ports_without_primary(self._view())
                for port in self._served.keys() - unavailable:
                    self._served.pop(port).cancel()
                for port in unavailable - self._served.keys():
                    self._served[port] = scope = trio.CancelScope()
                    tasks.start_soon(self._serve, port, scope)
                await changed.wait()

    async def _serve(self, port: int, scope: trio.CancelScope) -> None:
        """Reply to all clients of a port until its shard has a primary again."""
        with scope:
            await trio.sleep(GRACE_PERIOD_S)
            async with trio.open_nursery() as tasks:
                for each in self._sockets:
                    number = port_of(each)
                    if self._memcached.get(number, number) == port:
                        tasks.start_soon(self._accept, each, number in self._memcached, tasks)

    async def _accept(self, listening: socket.socket, is_memcached: bool, tasks: trio.Nursery) -> None:
        # Duplicate the socket, because trio closes the one that it wraps.
        with trio.socket.from_stdlib_socket(listening.dup()) as listener:
            while True:
                async with self._client_limiter:
                    pass
                try:
                    connection, _address = await listener.accept()
                except OSError:
                    # Out of file descriptors, or the client has already disconnected.
                    await trio.sleep(CLIENT_TIMEOUT_S)
                    continue
                tasks.start_soon(self._reply, trio.SocketStream(connection), is_memcached)

    async def _reply(self, stream: trio.SocketStream, is_memcached: bool) -> None:
        async with self._client_limiter, stream:
            with trio.move_on_after(CLIENT_TIMEOUT_S):
                try:
                    if request := await stream.receive_some(RECEIVE_BYTES):
                        await stream.send_all(_memcached_reply(request) if is_memcached else LOADING_REPLY)
                        await stream.send_eof()
                        # Drain the input: closing with unread data would reset the connection before the
                        # client reads the reply.
                        while await stream.receive_some(RECEIVE_BYTES):
                            pass
                except trio.BrokenResourceError:
                    # The client disconnected.
                    return


def _memcached_reply(request: bytes | bytearray) -> bytes:
    """Return the loading error in the memcached protocol (text or binary) that `request` uses."""
    if request[0] != BINARY_REQUEST or len(request) < BINARY_HEADER.size:
        return MEMCACHED_LOADING_REPLY
    _, opcode, _, _, opaque = BINARY_HEADER.unpack_from(request)
    message = MEMCACHED_LOADING_REPLY.removeprefix(b"SERVER_ERROR ").rstrip()
    return BINARY_HEADER.pack(BINARY_RESPONSE, opcode, TEMPORARY_FAILURE, len(message), opaque) + message


def ports_without_primary(view: ClusterView) -> set[int]:
    """Return the plain ports whose shard has no writable primary."""
    return {
        node.plain_port
        for node in view.nodes
        if node.plain_port and node.role is Role.PRIMARY and node.waits_for
    }
