"""The replies that clients get on a plain port while its shard has no primary."""

import socket

import attrs
import trio
import trio.lowlevel
from support.waiting import WAIT_TIMEOUT_S
from unit.cluster.plans import planned_view

from pycluster.bus.plain import loading_responder as plain_reception
from pycluster.bus.plain.loading_responder import LOADING_REPLY, MEMCACHED_LOADING_REPLY, LoadingResponder


class FakeCluster:
    """A changeable view in which the last primary serves the plain port."""

    def __init__(self, port):
        self.port, self.changed = port, trio.Event()
        self.set(waits_for="a new primary")

    def set(self, waits_for):
        nodes = planned_view(2, 0).nodes
        last = attrs.evolve(nodes[-1], slots=(), plain_port=self.port, waits_for=waits_for)
        self.view = attrs.evolve(planned_view(2, 0), nodes=(nodes[0], last))
        self.changed.set()
        self.changed = trio.Event()


async def send_request(port, request=b"PING\r\n"):
    """Connect, send a request and return everything received until EOF."""
    async with await trio.open_tcp_stream("127.0.0.1", port) as stream:
        await stream.send_all(request)
        return b"".join([piece async for piece in stream])


async def test_clients_get_loading_errors_only_while_there_is_no_primary(monkeypatch, nursery):
    monkeypatch.setattr(plain_reception, "GRACE_PERIOD_S", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        port = server.getsockname()[1]
        cluster = FakeCluster(port)
        responder = LoadingResponder([server.dup().detach()], lambda: cluster.view, lambda: cluster.changed)
        nursery.start_soon(responder.run)
        with trio.fail_after(WAIT_TIMEOUT_S):
            # An idle client does not block the others.
            async with await trio.open_tcp_stream("127.0.0.1", port):
                assert await send_request(port) == LOADING_REPLY
                assert await send_request(port, b"SET k " + b"v" * 100_000) == LOADING_REPLY
            cluster.set(waits_for="")
            while responder._served:
                await trio.lowlevel.checkpoint()
        with trio.move_on_after(0.05) as waiting:
            await send_request(port)
        assert waiting.cancelled_caught
        nursery.cancel_scope.cancel()


async def test_memcached_clients_get_the_error_in_their_own_protocol(monkeypatch, nursery):
    monkeypatch.setattr(plain_reception, "GRACE_PERIOD_S", 0.01)
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.setblocking(False)
        port, plain_port = server.getsockname()[1], 6379
        cluster = FakeCluster(plain_port)
        responder = LoadingResponder(
            [server.dup().detach()], lambda: cluster.view, lambda: cluster.changed, {port: plain_port}
        )
        nursery.start_soon(responder.run)
        with trio.fail_after(WAIT_TIMEOUT_S):
            assert await send_request(port, b"get key\r\n") == MEMCACHED_LOADING_REPLY
            response = await send_request(port, b"\x80\x0a" + bytes(10) + b"opaq" + bytes(8))
            header = b"\x81\x0a\0\0\0\0\0\x86\0\0\0\x18opaq" + bytes(8)
            assert response == header + b"the data is being loaded"
        nursery.cancel_scope.cancel()
