"""Every way of querying a node treats TLS and invalid replies alike."""

import socket
import ssl
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import attrs
import pytest
import trio
from support.certificates import Authority

from pycluster.chaos.connections import IndeterminateError, MemcachedConnection, RespConnection
from pycluster.runtime.certificates import TlsFiles
from pycluster.supervisor.monitoring.collector import probe_node
from pycluster.supervisor.monitoring.connections import probe
from pycluster.supervisor.monitoring.connections.exchange import ProbeError, Query
from pycluster.supervisor.monitoring.connections.node_connection import NodeConnection
from pycluster.supervisor.monitoring.connections.probe import Target, execute, query_blocking
from pycluster.supervisor.monitoring.queries import STATUS_QUERY

TIMEOUT_S = 60
INFO = b"node_id:a\r\nrole:master\r\nmaster_repl_offset:4\r\n"


@pytest.fixture(autouse=True)
def _long_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "PROBE_TIMEOUT_S", TIMEOUT_S)


@contextmanager
def server(reply: bytes, context: ssl.SSLContext | None = None) -> Iterator[Target]:
    """Serve one connection: read a request, send `reply`, and close."""

    def serve() -> None:
        connection, _address = listener.accept()
        connection.settimeout(TIMEOUT_S)
        if context is not None:
            connection = context.wrap_socket(connection, server_side=True)
        with connection, suppress(ConnectionError):
            connection.recv(65_536)
            connection.sendall(reply)

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor(1) as pool:
        listener.settimeout(TIMEOUT_S)
        served = pool.submit(serve)
        yield Target("127.0.0.1", listener.getsockname()[1], is_plain=True)
        served.result()


async def query(target: Target) -> object:
    connection = NodeConnection(target)
    try:
        return await connection.query(
            Query([("INFO",)], lambda replies: [*replies.values()]), timeout_s=TIMEOUT_S
        )
    finally:
        await connection.close()


def execute_in_chaos_test(target: Target) -> object:
    connection = RespConnection(target, TIMEOUT_S)
    try:
        return connection.execute(("INFO",))
    finally:
        connection.close()


CALLERS = [
    pytest.param(lambda target: query_blocking(target, STATUS_QUERY), ProbeError, id="blocking probe"),
    pytest.param(lambda target: trio.run(probe_node, target), ProbeError, id="async probe"),
    pytest.param(lambda target: trio.run(query, target), ProbeError, id="persistent connection"),
    pytest.param(lambda target: execute(target, [("INFO",)], timeout_s=TIMEOUT_S), OSError, id="execute"),
    pytest.param(execute_in_chaos_test, IndeterminateError, id="chaos"),
]
Caller = Callable[[Target], object]


@pytest.mark.parametrize("call", [pytest.param(each.values[0], id=each.id) for each in CALLERS])
def test_target_with_tls_is_queried_over_tls(call: Caller, tmp_path: Path) -> None:
    tls = TlsFiles.of(Authority.make(tmp_path / "ca").issue("node"))
    assert tls is not None
    with server(b"$%d\r\n%s\r\n" % (len(INFO), INFO), tls.context(server_side=True)) as target:
        assert call(attrs.evolve(target, tls=tls))


@pytest.mark.parametrize(("call", "error"), CALLERS)
@pytest.mark.parametrize(
    ("reply", "message"),
    [(b"HTTP/1.1 400 Bad Request\r\n", "not valid RESP"), (b"", "closed the connection")],
)
def test_invalid_reply_raises_the_documented_error(
    call: Caller, error: type[Exception], reply: bytes, message: str
) -> None:
    with server(reply) as target, pytest.raises(error, match=message):
        call(target)


@pytest.mark.parametrize("secret", ["", "secret"], ids=["command", "login"])
def test_reply_size_is_limited(secret: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "COMMAND_REPLIES_BYTES_MAX", 5_000)
    with server(b"+" + b"x" * 10_000) as target, pytest.raises(OSError, match="too long"):
        execute(attrs.evolve(target, secret=secret), [("INFO",)], timeout_s=TIMEOUT_S)


def test_reason_for_a_rejected_connection_is_reported() -> None:
    with server(b"-ERR max number of clients\r\n") as target, pytest.raises(ProbeError, match="max number"):
        query_blocking(attrs.evolve(target, is_plain=False), STATUS_QUERY)


def test_memcached_reply_is_read_to_its_end() -> None:
    with server(b"VALUE k 0 1\r\nv\r\nEND\r\n") as target:
        connection = MemcachedConnection(target, TIMEOUT_S)
        assert connection.execute("get k") == ["VALUE k 0 1", "v", "END"]
        connection.close()
