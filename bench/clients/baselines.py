"""Baselines for a GET without any pycluster code: the minimum cost of the kernel and asyncio."""

import asyncio
import multiprocessing
import os
import select
import socket
import time

from pycluster.bench.clients.loads import KEYS, VALUE, Load, Node
from pycluster.bench.clients.unix_socket import ROUNDS
from pycluster.bench.processes import cpu_ns
from pycluster.bench.runners.cluster.lifecycle import primary_and_replica
from pycluster.client import AsyncCluster, Cluster

REQUEST = f"*2\r\n$3\r\nGET\r\n${len(KEYS[0])}\r\n{KEYS[0]}\r\n".encode()
REPLY = f"${len(VALUE)}\r\n{VALUE}\r\n".encode()
CLIENT_THINK_TIME_S = 10e-6
"""Approximate time our client spends between a reply and its next request, during which the server sleeps."""


class _RawReplyProtocol(asyncio.BufferedProtocol):
    """A protocol that treats any received data as the complete reply, without parsing it."""

    reply: asyncio.Future[int]

    def __init__(self) -> None:
        self._buffer = bytearray(len(REPLY))

    def get_buffer(self, sizehint: int) -> bytearray:
        return self._buffer

    def buffer_updated(self, nbytes: int) -> None:
        self.reply.set_result(nbytes)


async def _cpu_ratio_to_bare_protocol(node: Node, count: int) -> float:
    """Return the CPU time of our async GET divided by that of a bare write and future, both over TCP."""
    with Cluster(*node) as cluster:
        primary, _replica = primary_and_replica(cluster, KEYS[0])
    loop = asyncio.get_running_loop()
    transport, protocol = await loop.create_connection(_RawReplyProtocol, node[0], primary.port)
    ours_ns = bare_ns = 0
    try:
        async with AsyncCluster(*node, unix_sockets=False) as client:
            await client.get(KEYS[0])
            for _ in range(ROUNDS):
                start_ns = time.process_time_ns()
                for _ in range(count // ROUNDS):
                    await client.get(KEYS[0])
                middle_ns = time.process_time_ns()
                for _ in range(count // ROUNDS):
                    protocol.reply = loop.create_future()
                    transport.write(REQUEST)
                    await protocol.reply
                ours_ns += middle_ns - start_ns
                bare_ns += time.process_time_ns() - middle_ns
    finally:
        transport.close()
    return ours_ns / bare_ns


def _serve_fixed_reply(connection: socket.socket, cores: set[int]) -> None:
    os.sched_setaffinity(0, cores)
    with select.epoll() as epoll:
        epoll.register(connection, select.EPOLLIN)
        while epoll.poll() and connection.recv(len(REQUEST)):
            connection.send(REPLY)


def _echo_ns(client: socket.socket, server_socket: socket.socket, count: int) -> int:
    """Return the CPU time a child process needs to answer ``count`` requests without parsing them."""
    cores = os.sched_getaffinity(os.getppid())
    server_cores = cores - os.sched_getaffinity(0) or cores
    server = multiprocessing.get_context("fork").Process(
        target=_serve_fixed_reply, args=(server_socket, server_cores)
    )
    server.start()
    with client, server_socket:
        assert server.pid is not None
        client.send(REQUEST)
        client.recv(len(REPLY))
        start_ns = cpu_ns(server.pid)
        for _ in range(count):
            until_s = time.perf_counter() + CLIENT_THINK_TIME_S
            while time.perf_counter() < until_s:
                pass
            client.send(REQUEST)
            client.recv(len(REPLY))
        used_ns = cpu_ns(server.pid) - start_ns
        client.shutdown(socket.SHUT_RDWR)
    server.join()
    return used_ns


def _tcp_pair() -> tuple[socket.socket, socket.socket]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return socket.create_connection(listener.getsockname()), listener.accept()[0]


def _echo_unix_to_tcp_ratio(_node: Node, count: int) -> float:
    unix_ns = tcp_ns = 0
    for _ in range(ROUNDS):
        unix_ns += _echo_ns(*socket.socketpair(), count // ROUNDS)
        tcp_ns += _echo_ns(*_tcp_pair(), count // ROUNDS)
    return unix_ns / tcp_ns


BARE_LOADS: dict[str, tuple[Load, dict[str, Load]]] = {
    "client-async-bare": (lambda node, count: asyncio.run(_cpu_ratio_to_bare_protocol(node, count)), {}),
    "client-unix-bare": (_echo_unix_to_tcp_ratio, {}),
}
