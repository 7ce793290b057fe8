"""A client that never reads its replies uses bounded memory and does not block other clients."""

import socket
from collections.abc import Iterator

import pytest
from differential.server import Server
from differential.wire import FrameReader, encode
from support.waiting import WAIT_TIMEOUT_S

MEBIBYTE = 1 << 20
# The most memory that the server may hold for one client, excluding kernel buffers.
UNSENT_BYTES_MAX = 64 * MEBIBYTE

pytestmark = pytest.mark.usefixtures("bystander")


@pytest.fixture
def non_reader(ours: Server) -> Iterator[socket.socket]:
    """A connection whose replies stay unread unless the test reads them."""
    with socket.create_connection(("127.0.0.1", ours.port)) as client:
        client.settimeout(WAIT_TIMEOUT_S)
        yield client


def _used_memory_bytes(server: Server) -> int:
    with server.connect() as wire:
        lines = wire.call(b"INFO", b"memory").text.splitlines()
    return int(next(line for line in lines if line.startswith(b"used_memory:")).split(b":")[1])


def _read_frames(client: socket.socket, count: int) -> Iterator[bytes]:
    reader = FrameReader()
    for _ in range(count):
        while (frame := reader.next_frame()) is None:
            received = client.recv(MEBIBYTE)
            assert received, "the server closed the connection"
            reader.feed(received)
        yield frame.raw


@pytest.mark.extended("test_large_pipeline_is_paused_until_its_replies_are_read")
def test_large_unread_replies_use_bounded_memory(ours: Server, non_reader: socket.socket) -> None:
    value = b"v" * MEBIBYTE
    with ours.connect() as other:
        other.call(b"SET", b"large", value)
        used_bytes, resident_bytes = _used_memory_bytes(ours), ours.resident_bytes()
        non_reader.sendall(encode([b"GET", b"large"]) * 500)
        for _ in range(100):
            assert other.call(b"PING").raw == b"+PONG\r\n"
        assert _used_memory_bytes(ours) - used_bytes < UNSENT_BYTES_MAX
        assert ours.resident_bytes() - resident_bytes < UNSENT_BYTES_MAX
        for reply in _read_frames(non_reader, 500):
            assert reply == b"$%d\r\n%s\r\n" % (MEBIBYTE, value)
        other.call(b"DEL", b"large")


@pytest.mark.extended
def test_large_pipeline_is_paused_until_its_replies_are_read(ours: Server, non_reader: socket.socket) -> None:
    used_bytes = _used_memory_bytes(ours)
    with ours.connect() as other:
        non_reader.sendall(encode([b"ECHO", b"e" * 10_000]) * 4_000)
        assert other.call(b"PING").raw == b"+PONG\r\n"
    # The server buffers the pending requests, not their replies.
    assert _used_memory_bytes(ours) - used_bytes < UNSENT_BYTES_MAX
    assert sum(1 for _ in _read_frames(non_reader, 4_000)) == 4_000


def test_non_reading_client_is_disconnected_at_query_buffer_limit(
    ours: Server, non_reader: socket.socket
) -> None:
    used_bytes, resident_bytes = _used_memory_bytes(ours), ours.resident_bytes()
    with ours.connect() as other:
        limit = other.call(b"CONFIG", b"GET", b"client-query-buffer-limit")
        other.call(b"CONFIG", b"SET", b"client-query-buffer-limit", b"16mb")
        with pytest.raises(ConnectionError):
            non_reader.sendall(encode([b"ECHO", b"e" * 10_000]) * 20_000)
        assert other.call(b"PING").raw == b"+PONG\r\n"
        assert _used_memory_bytes(ours) - used_bytes < UNSENT_BYTES_MAX
        assert ours.resident_bytes() - resident_bytes < UNSENT_BYTES_MAX
        other.call(b"CONFIG", b"SET", b"client-query-buffer-limit", limit.items[1].text)


def test_non_reading_monitor_uses_bounded_memory(ours: Server, non_reader: socket.socket) -> None:
    non_reader.sendall(encode([b"MONITOR"]))
    used_bytes, resident_bytes = _used_memory_bytes(ours), ours.resident_bytes()
    with ours.connect() as other:
        for _ in range(20):
            other.exchange([(b"ECHO", b"e" * 10_000)] * 1_000)
    assert _used_memory_bytes(ours) - used_bytes < UNSENT_BYTES_MAX
    assert ours.resident_bytes() - resident_bytes < 2 * UNSENT_BYTES_MAX


def test_memory_of_paused_client_is_freed_on_disconnect(ours: Server) -> None:
    with ours.connect() as other:
        other.call(b"SET", b"large", b"v" * MEBIBYTE)
        used_bytes = _used_memory_bytes(ours)
        for _ in range(20):
            with socket.create_connection(("127.0.0.1", ours.port)) as client:
                client.sendall(encode([b"GET", b"large"]) * 50)
                assert other.call(b"PING").raw == b"+PONG\r\n"
        other.exchange([(b"PING",)] * 10)
        assert _used_memory_bytes(ours) - used_bytes < 20 * MEBIBYTE
        other.call(b"DEL", b"large")
