"""Answers clients at a plain port while nobody owns the data behind it.

A failover usually ends before clients would notice, so they wait in the kernel's queue. If it takes longer,
as after the loss of all copies, when files have to be loaded, each client gets the answer of a loading node,
after which most clients try again by themselves.
"""

import socket
import struct
from collections.abc import Callable, Mapping, Sequence
from types import MappingProxyType

import trio

from pycluster.cluster.view import ClusterView, Role
from pycluster.runtime.client_sockets import port_of

PATIENCE_S = 2.0
"""How long clients wait before they are answered."""
NO_PORTS: Mapping[int, int] = MappingProxyType({})
TALK_S = 1.0
"""How long one client may take to send something, and to read the answer."""
TALKS_MAX = 1_000
"""How many clients are answered at the same time; the others wait."""
RECEIVE_BYTES = 64 * 1024
ANSWER = b"-LOADING Valkey is loading the dataset in memory\r\n"
ANSWER_TO_MEMCACHED = b"SERVER_ERROR the data is being loaded\r\n"
BINARY_HEADER = struct.Struct(">BB4xHI4s8x")
"""Magic, opcode, status, body length and opaque field of a header in memcached's binary protocol."""
BINARY_REQUEST, BINARY_RESPONSE, TEMPORARY_FAILURE = 0x80, 0x81, 0x86


class PlainReception:
    """Serves the ports whose shards have no owner, while :meth:`run` runs.

    Args:
        descriptors: Of the sockets that listen at the plain ports.
        view: The newest view.
        changed: The event that is set when there is a newer one.
        memcached: Ports for memcached's clients, each with the plain port that it leads to.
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
        self._talks = trio.CapacityLimiter(TALKS_MAX)

    async def run(self) -> None:
        """Look at the ports again after each change of the view, until cancelled."""
        async with trio.open_nursery() as tasks:
            while True:
                changed = self._changed()
                vacant = vacant_ports(self._view())
                for port in self._served.keys() - vacant:
                    self._served.pop(port).cancel()
                for port in vacant - self._served.keys():
                    self._served[port] = scope = trio.CancelScope()
                    tasks.start_soon(self._serve, port, scope)
                await changed.wait()

    async def _serve(self, port: int, scope: trio.CancelScope) -> None:
        """Answer all clients that come to a port, until it has an owner again."""
        with scope:
            await trio.sleep(PATIENCE_S)
            async with trio.open_nursery() as tasks:
                for each in self._sockets:
                    number = port_of(each)
                    if self._memcached.get(number, number) == port:
                        tasks.start_soon(self._accept, each, number in self._memcached, tasks)

    async def _accept(self, listening: socket.socket, is_memcached: bool, tasks: trio.Nursery) -> None:
        # A duplicate, as trio closes the socket that it is given.
        with trio.socket.from_stdlib_socket(listening.dup()) as listener:
            while True:
                async with self._talks:
                    pass
                try:
                    connection, _address = await listener.accept()
                except OSError:
                    # Either there are no more descriptors, or the client has gone again.
                    await trio.sleep(TALK_S)
                    continue
                tasks.start_soon(self._answer, trio.SocketStream(connection), is_memcached)

    async def _answer(self, stream: trio.SocketStream, is_memcached: bool) -> None:
        async with self._talks, stream:
            with trio.move_on_after(TALK_S):
                try:
                    if request := await stream.receive_some(RECEIVE_BYTES):
                        await stream.send_all(_memcached_answer(request) if is_memcached else ANSWER)
                        await stream.send_eof()
                        # Unread data would reset the connection before the client has read the answer.
                        while await stream.receive_some(RECEIVE_BYTES):
                            pass
                except trio.BrokenResourceError:
                    # The client has gone.
                    return


def _memcached_answer(request: bytes | bytearray) -> bytes:
    """The loading error in the memcached protocol that `request` uses."""
    if request[0] != BINARY_REQUEST or len(request) < BINARY_HEADER.size:
        return ANSWER_TO_MEMCACHED
    _, opcode, _, _, opaque = BINARY_HEADER.unpack_from(request)
    message = ANSWER_TO_MEMCACHED.removeprefix(b"SERVER_ERROR ").rstrip()
    return BINARY_HEADER.pack(BINARY_RESPONSE, opcode, TEMPORARY_FAILURE, len(message), opaque) + message


def vacant_ports(view: ClusterView) -> set[int]:
    """Plain ports behind which nobody accepts writes."""
    return {
        node.plain_port
        for node in view.nodes
        if node.plain_port and node.role is Role.PRIMARY and node.waits_for
    }
