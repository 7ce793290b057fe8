"""Lets a node of this host replicate from a TLS source with the import's certificates instead of its own."""

import secrets
import socket
import ssl
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress

import attrs
import trio

from pycluster.client import Address
from pycluster.node.replication.handshake import encode_command
from pycluster.runtime.sockets.tcp_links import open_tcp_link, root_cause

HANDSHAKE_TIMEOUT_S = 30.0


@attrs.frozen
class TlsTunnel:
    """Forwards replication links from a loopback port to `source`.

    Attributes:
        login: The AUTH arguments for the source, if any.
        password: The password with which the node must log in. Without it, any local user could use the
            import's credentials.
    """

    source: Address
    context: ssl.SSLContext
    login: tuple[str, ...] = attrs.field(repr=False)
    report: Callable[[str], None]
    password: str = attrs.field(factory=secrets.token_hex, init=False, repr=False)

    @contextmanager
    def running(self) -> Iterator[Address]:
        """Serve in a thread, and yield the address. Raises `OSError`."""
        stop_sender, stop_receiver = socket.socketpair()
        with stop_sender, stop_receiver, socket.create_server(("127.0.0.1", 0)) as listener:
            thread = threading.Thread(target=trio.run, args=(self._serve, listener, stop_receiver))
            thread.start()
            try:
                yield Address(*listener.getsockname())
            finally:
                stop_sender.close()
                thread.join()

    async def _serve(self, listener: socket.socket, stop_receiver: socket.socket) -> None:
        listeners = [trio.SocketListener(trio.socket.from_stdlib_socket(listener))]
        async with trio.open_nursery() as tasks:
            tasks.start_soon(trio.serve_listeners, self._serve_link, listeners)
            await trio.lowlevel.wait_readable(stop_receiver)
            tasks.cancel_scope.cancel()

    async def _serve_link(self, node: trio.SocketStream) -> None:
        try:
            with trio.fail_after(HANDSHAKE_TIMEOUT_S):
                if not await self._authenticate(node):
                    return
                stream = await open_tcp_link(*self.source)
            async with stream:
                source = trio.SSLStream(
                    stream, self.context, server_hostname=self.source.host, https_compatible=True
                )
                await source.do_handshake()
                if self.login:
                    await source.send_all(encode_command(("AUTH", *self.login)))
                else:
                    await node.send_all(b"+OK\r\n")
                async with trio.open_nursery() as tasks:
                    tasks.start_soon(_forward, node, source, tasks.cancel_scope)
                    tasks.start_soon(_forward, source, node, tasks.cancel_scope)
        except (OSError, trio.BrokenResourceError, trio.TooSlowError) as exc:
            cause = exc.__cause__ if isinstance(exc, trio.BrokenResourceError) else root_cause(exc)
            self.report(f"warning: cannot open a replication link to {self.source}: {cause!r}")

    async def _authenticate(self, node: trio.SocketStream) -> bool:
        """Consume the PING and the AUTH that begin a replica's handshake, and reply to the PING."""
        if not await _receives(node, "PING"):
            return False
        await node.send_all(b"+PONG\r\n")
        return await _receives(node, "AUTH", self.password)


async def _receives(stream: trio.SocketStream, *args: str) -> bool:
    """Return whether the next bytes are exactly this command."""
    expected, received = encode_command(args), b""
    while len(received) < len(expected) and (
        data := await stream.receive_some(len(expected) - len(received))
    ):
        received += data
    return secrets.compare_digest(received, expected)


async def _forward(sender: trio.abc.Stream, receiver: trio.abc.Stream, link: trio.CancelScope) -> None:
    # The node logs a lost link, and reconnects.
    with suppress(trio.BrokenResourceError):
        async for data in sender:
            await receiver.send_all(data)
    link.cancel()
