"""Request parsing and limits of the HTTP server behind `/metrics` and the console."""

import re
from functools import partial

import pytest
import trio
from trio.testing import memory_stream_pair, wait_all_tasks_blocked

from pycluster.supervisor.metrics.http_server import (
    CONNECTIONS_MAX,
    HEAD_BYTES_MAX,
    IDLE_TIMEOUT_S,
    HttpServer,
    Response,
)
from pycluster.supervisor.metrics.outsiders import Peer

LOCAL = Peer(is_local=True, is_outsider=False)

GET = b"GET /page?query HTTP/1.1\r\nHost: localhost\r\n"


async def echo_path(request):
    return Response(body=request.path.encode())


async def exchange(data):
    """Send ``data``, and return everything that the server sends until it closes the connection."""
    client, server_stream = memory_stream_pair()
    await client.send_all(data)
    async with server_stream:
        await HttpServer(echo_path).serve(server_stream, LOCAL)
    return b"".join([bytes(chunk) async for chunk in client])


@pytest.mark.parametrize(
    ("data", "statuses"),
    [
        (GET + b"\r\n" + GET + b"\r\n", [200, 200]),
        (GET + b"Connection: close\r\n\r\n" + GET + b"\r\n", [200]),
        (b"GET /ready HTTP/1.0\r\n\r\n" * 2, [200]),
        (GET + b"Connection: Upgrade\r\nUpgrade: h2c\r\n\r\n" + GET + b"\r\n", [200, 200]),
        (GET.replace(b"GET", b"POST") + b"\r\n" + GET + b"\r\n", [405, 200]),
        (b"CONNECT localhost:1 HTTP/1.1\r\nHost: localhost\r\n\r\n", [405]),
        (b"\x00nonsense\r\n\r\n", [400]),
        (b"GET / HTTP/1.1\r\n\r\n", [400]),
        (GET + b"Host: other.example\r\n\r\n", [400]),
        (GET + b"Bad name: value\r\n\r\n", [400]),
        (GET + b"Content-Length: 41\r\n\r\n" + GET + b"\r\n", [400]),
        (GET + b"Content-Length: 99999999999\r\n\r\n", [400]),
        (GET + b"Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n", [400]),
        (GET.replace(b"GET", b"HEAD") + b"Transfer-Encoding: chunked\r\n\r\nzz\r\n", [400]),
        pytest.param(GET + b"Long: " + b"x" * HEAD_BYTES_MAX + b"\r\n\r\n", [431], id="oversized"),
    ],
)
async def test_requests_get_the_expected_http_status_codes(data, statuses, autojump_clock):
    assert [int(each) for each in re.findall(rb"HTTP/1.1 (\d+) \w", await exchange(data))] == statuses


async def test_head_response_has_a_length_and_no_body(autojump_clock):
    assert (await exchange(GET + b"\r\n")).endswith(b"Content-Length: 5\r\n\r\n/page")
    assert (await exchange(GET.replace(b"GET", b"HEAD") + b"\r\n")).endswith(b"Content-Length: 5\r\n\r\n")


async def test_incomplete_request_times_out(autojump_clock):
    began_s = trio.current_time()
    assert await exchange(GET) == b""
    assert trio.current_time() - began_s == IDLE_TIMEOUT_S


async def test_oldest_connection_is_closed_at_the_limit():
    server, closed = HttpServer(echo_path), []

    async def serve(number):
        await server.serve(memory_stream_pair()[1], LOCAL)
        closed.append(number)

    async with trio.open_nursery() as tasks:
        for number in range(CONNECTIONS_MAX + 1):
            tasks.start_soon(partial(serve, number))
            await wait_all_tasks_blocked()
        assert closed == [0]
        tasks.cancel_scope.cancel()
