"""Invalid RESP gets Valkey's error message and a closed connection, without affecting other clients."""

import contextlib
import socket

import pytest
from differential.server import Server
from differential.wire import RECEIVE_BYTES_MAX, REPLY_TIMEOUT_S, encode
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st

LINE_BYTES_MAX = 64 * 1024

pytestmark = pytest.mark.usefixtures("bystander")

FATAL = {
    "count is not a number": b"*abc\r\n",
    "count is empty": b"*\r\n",
    "count has a space": b"* 1\r\n",
    "count has a plus": b"*+1\r\n$4\r\nPING\r\n",
    "count has a leading zero": b"*01\r\n$4\r\nPING\r\n",
    "count over 32 bits": b"*2147483648\r\n",
    "count over 64 bits": b"*99999999999999999999\r\n",
    "count line without end": b"*" + b"1" * (LINE_BYTES_MAX + 1),
    "length line without end": b"*1\r\n$" + b"1" * (LINE_BYTES_MAX + 1),
    "integer where a bulk string belongs": b"*1\r\n:1\r\n",
    "simple string where a bulk string belongs": b"*1\r\n+PING\r\n",
    "array in an array": b"*1\r\n*1\r\n$4\r\nPING\r\n",
    "type byte is a line break": b"*1\r\n\r\n",
    "type byte is not ASCII": b"*1\r\n\xff\r\n",
    "length is not a number": b"*1\r\n$abc\r\n",
    "length is empty": b"*1\r\n$\r\n",
    "length is minus one": b"*1\r\n$-1\r\n",
    "length is very negative": b"*1\r\n$-9223372036854775808\r\n",
    "length one over 512 MB": b"*1\r\n$536870913\r\n",
    "length over 64 bits": b"*1\r\n$99999999999999999999\r\n",
    "length has a leading zero": b"*1\r\n$04\r\nPING\r\n",
    "bad length after a good argument": b"*2\r\n$3\r\nGET\r\n$-5\r\n",
    "good commands first": encode([b"PING"]) * 3 + b"*1\r\n$-5\r\n",
    "inline without end": b"x" * (LINE_BYTES_MAX + 1),
    "inline with an open double quote": b'ECHO "a\r\n',
    "inline with an open single quote": b"ECHO 'a\r\n",
    "inline with text after a quote": b'ECHO "a"b\r\n',
    "HTTP POST": b"POST / HTTP/1.1\r\nHost: x\r\n\r\n",
    "HTTP Host header": b"Host: x\r\n",
}

HARMLESS = {
    "nothing": b"",
    "empty lines": b"\r\n\n\r\n",
    "empty and null arrays": b"*0\r\n*-1\r\n*-5\r\n*-2147483648\r\n",
    "argument not followed by a line break": b"*1\r\n$4\r\nPINGxx",
    "half a count": b"*1",
    "half an argument": b"*2\r\n$4\r\nECHO\r\n$100\r\nhalf",
    "half an inline request": b"PING",
    "a null byte inline": b"\x00\r\n",
    "an inline request with null bytes": b"ECHO a\x00b\r\n",
    "HTTP GET": b"GET / HTTP/1.1\r\n\r\n",
    "TLS hello": bytes.fromhex("16030100a5010000a10303") + b"\x00" * 100 + b"\r\n",
    "replies instead of requests": b"+OK\r\n:1\r\n$-1\r\n-ERR\r\n",
    "longest inline request": b"ECHO " + b"x" * (LINE_BYTES_MAX - 100) + b"\r\n",
}


def _send_and_read_all(server: Server, request: bytes) -> bytes:
    """Send ``request``, shut down the sending side, and return all bytes received until EOF."""
    received = []
    with socket.create_connection(("127.0.0.1", server.port), timeout=REPLY_TIMEOUT_S) as client:
        # The server may close the connection before reading everything. Its replies can still be read.
        with contextlib.suppress(OSError):
            client.sendall(request)
            client.shutdown(socket.SHUT_WR)
        with contextlib.suppress(ConnectionError):
            while chunk := client.recv(RECEIVE_BYTES_MAX):
                received.append(chunk)
    return b"".join(received)


@pytest.mark.parametrize("name", FATAL)
def test_protocol_error_matches_valkey(ours: Server, valkey: Server, name: str) -> None:
    # The trailing PING must get no reply, because the server closes the connection.
    request = FATAL[name] + (b"" if "without end" in name else b"\r\nPING\r\n")
    assert _send_and_read_all(ours, request) == _send_and_read_all(valkey, request)


@pytest.mark.parametrize("name", HARMLESS)
def test_unusual_request_gets_same_reply_as_valkey(ours: Server, valkey: Server, name: str) -> None:
    assert _send_and_read_all(ours, HARMLESS[name]) == _send_and_read_all(valkey, HARMLESS[name])


fragments = st.one_of(
    st.sampled_from([b"\r\n", b"\n", b"\r", b" ", b"*", b"$", b"-", b"1", b"3", b'"', b"'", b"\x00"]),
    st.sampled_from(
        [b"*1\r\n", b"*2\r\n", b"$4\r\n", b"$3\r\n", b"$0\r\n", b"PING", b"GET", b"ECHO ", b"PING\r\n"]
    ),
    st.sampled_from([encode([b"PING"]), encode([b"ECHO", b"x"]), encode([b"GET", b"nosuch"])]),
    # Valkey 9.1 drops the byte 0xFF from inline requests.
    st.binary(max_size=6).map(lambda some: some.replace(b"\xff", b"\xfe")),
)


@settings(
    max_examples=200, derandomize=True, database=None, deadline=None, suppress_health_check=list(HealthCheck)
)
@given(request=st.lists(fragments, max_size=20).map(b"".join))
def test_random_bytes_get_same_reply_as_valkey(ours: Server, valkey: Server, request: bytes) -> None:
    assert _send_and_read_all(ours, request) == _send_and_read_all(valkey, request)
