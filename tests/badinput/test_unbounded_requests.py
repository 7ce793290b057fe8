"""Incomplete and huge requests: memory stays bounded, and a request is answered once it is complete."""

import contextlib
import socket

import pytest
from badinput.conftest import StartServer
from differential.server import Server
from differential.wire import Wire, encode
from support.waiting import wait_until

MEBIBYTE = 1 << 20
HUGE_REQUEST_ARGUMENTS = 1_000_000
ANNOUNCING_CLIENTS = 100
SLOW_CLIENTS = 100

pytestmark = pytest.mark.usefixtures("bystander")


def _info_number(wire: Wire, section: bytes, name: bytes) -> int:
    lines = wire.call(b"INFO", section).text.splitlines()
    return int(next(line for line in lines if line.startswith(name + b":")).split(b":")[1])


def _used_memory_bytes(server: Server) -> int:
    with server.connect() as wire:
        return _info_number(wire, b"memory", b"used_memory")


def _connected_clients(wire: Wire) -> int:
    return _info_number(wire, b"clients", b"connected_clients")


def _received_bytes(wire: Wire) -> int:
    return _info_number(wire, b"stats", b"total_net_input_bytes")


@pytest.mark.extended("test_memory_of_million_argument_request_is_freed")
def test_million_argument_request_gets_same_reply_as_valkey(ours: Server, valkey: Server) -> None:
    names = [b"key:%d" % number for number in range(HUGE_REQUEST_ARGUMENTS - 1)]
    request = encode([b"EXISTS", *names])
    answers = []
    for server in (ours, valkey):
        with server.connect() as wire:
            answers.append([frame.raw for frame in wire.exchange_raw(request + encode([b"PING"]), 2)])
    assert answers[0] == answers[1] == [b":0\r\n", b"+PONG\r\n"]


@pytest.mark.extended
def test_memory_of_million_argument_request_is_freed(ours: Server) -> None:
    def send_huge_request() -> None:
        with ours.connect() as wire:
            wire.exchange_raw(encode([b"EXISTS"] + [b"k"] * (HUGE_REQUEST_ARGUMENTS - 1)), 1)

    send_huge_request()
    resident_bytes = ours.resident_bytes()
    for _ in range(3):
        send_huge_request()
    assert ours.resident_bytes() - resident_bytes < 32 * MEBIBYTE


@pytest.mark.extended
@pytest.mark.parametrize(
    "beginning",
    [b"*2147483647\r\n", b"*2\r\n$4\r\nECHO\r\n$536870912\r\n", b"*1000000\r\n$3\r\nDEL\r\n$536870912\r\nx"],
)
def test_declared_length_allocates_no_memory_before_data_arrives(ours: Server, beginning: bytes) -> None:
    used_bytes, resident_bytes = _used_memory_bytes(ours), ours.resident_bytes()
    clients = [socket.create_connection(("127.0.0.1", ours.port)) for _ in range(ANNOUNCING_CLIENTS)]
    try:
        for client in clients:
            client.sendall(beginning)
        # A new connection is accepted only after the earlier ones have been read.
        for _ in range(3):
            used_now_bytes = _used_memory_bytes(ours)
        assert used_now_bytes - used_bytes < ANNOUNCING_CLIENTS * MEBIBYTE
        assert ours.resident_bytes() - resident_bytes < ANNOUNCING_CLIENTS * MEBIBYTE
    finally:
        for client in clients:
            client.close()


def test_clients_sending_one_byte_at_a_time_are_served(ours: Server) -> None:
    request = encode([b"SET", b"slow", b"loris"]) + encode([b"GET", b"slow"])
    clients = [socket.create_connection(("127.0.0.1", ours.port)) for _ in range(SLOW_CLIENTS)]
    try:
        with ours.connect() as other:
            for position in range(len(request)):
                for client in clients:
                    client.sendall(request[position : position + 1])
                assert other.call(b"PING").raw == b"+PONG\r\n"
        for client in clients:
            expected = b"+OK\r\n$5\r\nloris\r\n"
            received = b""
            while len(received) < len(expected):
                received += client.recv(100)
            assert received == expected
    finally:
        for client in clients:
            client.close()


def test_disconnect_in_the_middle_of_a_command_leaks_nothing(ours: Server) -> None:
    half = b"*3\r\n$3\r\nSET\r\n$4\r\nlost\r\n$%d\r\n" % (2 * MEBIBYTE) + b"x" * MEBIBYTE

    def drop_connections() -> None:
        with ours.connect() as other:
            before, received_bytes = _connected_clients(other), _received_bytes(other)
            # Have all partial requests fully buffered at once, so that later rounds peak no higher than the
            # first.
            with contextlib.ExitStack() as stack:
                for _ in range(50):
                    stack.enter_context(ours.connect()).send_raw(half)
                wait_until(lambda: _connected_clients(other) == before + 50, "50 more clients")
                expected_bytes = received_bytes + 50 * len(half)
                wait_until(
                    lambda: _received_bytes(other) >= expected_bytes,
                    "the server to read all partial requests",
                )
            wait_until(lambda: _connected_clients(other) == before, "the connections to close")

    drop_connections()
    resident_bytes = ours.resident_bytes()
    for _ in range(3):
        drop_connections()
    with ours.connect() as wire:
        assert wire.call(b"EXISTS", b"lost").raw == b":0\r\n"
    # Some freed memory is returned to the OS later or kept for reuse. A leak would be 150 MiB.
    assert ours.resident_bytes() - resident_bytes < 75 * MEBIBYTE


@pytest.mark.extended
def test_64_mib_value_round_trips(ours: Server, valkey: Server) -> None:
    value = bytes(range(256)) * (64 * MEBIBYTE // 256)
    for server in (ours, valkey):
        with server.connect() as wire:
            replies = wire.exchange([(b"SET", b"large", value), (b"GET", b"large"), (b"DEL", b"large")])
            assert replies[0].raw == b"+OK\r\n"
            assert replies[1].text == value
            assert replies[2].raw == b":1\r\n"


def _query_buffer_limit_closes(server: Server) -> bool:
    with Wire(server.port) as wire, server.connect() as admin:
        assert admin.call(b"CONFIG", b"SET", b"client-query-buffer-limit", b"1mb").raw == b"+OK\r\n"
        wire.send_raw(b"*2\r\n$4\r\nECHO\r\n$10000000\r\n" + b"x" * (3 * MEBIBYTE))
        wire.read_to_end()
        return wire.closed


def test_request_over_query_buffer_limit_closes_connection(
    start_ours: StartServer, start_valkey: StartServer
) -> None:
    assert _query_buffer_limit_closes(start_valkey())
    assert _query_buffer_limit_closes(start_ours())
