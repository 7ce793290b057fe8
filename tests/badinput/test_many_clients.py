"""The maxclients limit, large numbers of connections, and the idle timeout."""

import contextlib
import resource
import socket
from collections.abc import Iterator

import pytest
from badinput.conftest import StartServer
from differential.server import Server
from differential.wire import encode
from support.waiting import WAIT_TIMEOUT_S, wait_until

CLIENTS_WANTED = 10_000
# File descriptors that a process needs in addition to its connections.
RESERVED_DESCRIPTORS = 200
CLIENT_BYTES_MAX = 32 * 1024


@pytest.fixture
def many_descriptors() -> Iterator[int]:
    """Raise the open file limit, which the servers inherit, and yield the number of connections it allows."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    wanted = CLIENTS_WANTED + RESERVED_DESCRIPTORS
    limit = wanted if hard == resource.RLIM_INFINITY else min(wanted, hard)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max(soft, limit), hard))
    yield limit - RESERVED_DESCRIPTORS
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft, hard))


def _connect(server: Server, stack: contextlib.ExitStack) -> socket.socket:
    return stack.enter_context(socket.create_connection(("127.0.0.1", server.port), WAIT_TIMEOUT_S))


def _receive(client: socket.socket) -> bytes:
    try:
        return client.recv(1000)
    except ConnectionResetError:
        return b""


def _exceed_maxclients(server: Server) -> tuple[bytes, bytes, bytes]:
    """Exceed a maxclients of 20.

    Return the 21st client's first and second read, and the reply to a new client after another has quit.
    """
    with contextlib.ExitStack() as stack:
        clients = [_connect(server, stack) for _ in range(20)]
        for client in clients:
            client.sendall(encode([b"PING"]))
            assert _receive(client) == b"+PONG\r\n"
        refused = _connect(server, stack)
        error, rest = _receive(refused), _receive(refused)
        clients[0].sendall(encode([b"QUIT"]))
        while _receive(clients[0]):
            pass
        later = _connect(server, stack)
        later.sendall(encode([b"PING"]))
        return error, rest, _receive(later)


@pytest.mark.extended
def test_client_over_maxclients_gets_the_same_error_as_on_valkey(
    start_ours: StartServer, start_valkey: StartServer
) -> None:
    refusals = [_exceed_maxclients(start(maxclients="20")) for start in (start_ours, start_valkey)]
    assert refusals[0] == refusals[1]
    assert refusals[0][1:] == (b"", b"+PONG\r\n")


@pytest.mark.extended
def test_ten_thousand_clients_are_served_concurrently(start_ours: StartServer, many_descriptors: int) -> None:
    server = start_ours(maxclients="10000")
    with contextlib.ExitStack() as stack:
        resident_bytes = server.resident_bytes()
        # Leave one connection free for the client that sends INFO.
        clients = [_connect(server, stack) for _ in range(min(many_descriptors, CLIENTS_WANTED) - 1)]
        for number, client in enumerate(clients):
            client.sendall(encode([b"ECHO", b"%d" % number]))
        for number, client in enumerate(clients):
            assert _receive(client) == b"$%d\r\n%d\r\n" % (len(str(number)), number)
        with server.connect() as other:
            lines = other.call(b"INFO", b"clients").text.splitlines()
            assert b"connected_clients:%d" % (len(clients) + 1) in lines
        assert server.resident_bytes() - resident_bytes < len(clients) * CLIENT_BYTES_MAX
    with server.connect() as other:
        assert other.call(b"PING").raw == b"+PONG\r\n"


def test_burst_of_short_lived_connections_leaks_no_clients(start_ours: StartServer) -> None:
    server = start_ours(maxclients="2000")
    for _ in range(5):
        with contextlib.ExitStack() as stack:
            for _ in range(500):
                _connect(server, stack)
    with server.connect() as other:
        wait_until(
            lambda: b"connected_clients:1" in other.call(b"INFO", b"clients").text.splitlines(),
            "all other clients to disconnect",
        )


def test_idle_client_is_closed_after_timeout(start_ours: StartServer, start_valkey: StartServer) -> None:
    servers = [start(timeout="1") for start in (start_ours, start_valkey)]
    idle = [server.connect() for server in servers]
    for server, client in zip(servers, idle, strict=True):
        assert client.read_to_end() == b""
        with server.connect() as other:
            assert other.call(b"PING").raw == b"+PONG\r\n"
