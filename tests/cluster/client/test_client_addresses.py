"""Hostnames that resolve to several addresses, some of which do not respond."""

import contextlib
import socket
import time
from collections.abc import Iterator
from typing import Any

import pytest
from client_servers import shells
from client_servers.scripted import HOST, ScriptedServer, reply_sequence
from support.ports import free_port

from pycluster.client.connections import dialing
from pycluster.client.connections.dialing import ATTEMPT_DELAY_MS, AddressInfo, interleave_families
from pycluster.client.errors import ConnectionFailedError, DeadlineExceededError, NoNodeReachableError

NAME = "node.example"


@contextlib.contextmanager
def unresponsive_port() -> Iterator[int]:
    """Yield a port that neither accepts nor refuses connections, because its listen backlog is full."""
    with contextlib.ExitStack() as stack:
        listener = stack.enter_context(socket.socket())
        listener.bind((HOST, 0))
        listener.listen(0)
        for _ in range(4):
            waiting = stack.enter_context(socket.socket())
            waiting.setblocking(False)
            waiting.connect_ex(listener.getsockname())
        yield listener.getsockname()[1]


def resolve_to(monkeypatch: pytest.MonkeyPatch, *ports: int) -> None:
    """Make `NAME` resolve to several addresses, simulated by local ports."""
    original = socket.getaddrinfo

    def getaddrinfo(host: Any, *args: Any, **kwargs: Any) -> Any:
        if host not in (NAME, NAME.encode()):
            return original(host, *args, **kwargs)
        return [(socket.AF_INET, socket.SOCK_STREAM, 6, "", (HOST, port)) for port in ports]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)


def test_unresponsive_address_does_not_block_connecting_to_the_next(
    shell: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(client: Any) -> None:
        start_s = time.monotonic()
        assert await client.get("k") == b"v"
        assert ATTEMPT_DELAY_MS / 1_000 <= time.monotonic() - start_s < shells.CONNECT_TIMEOUT_S

    with ScriptedServer(reply_sequence(b"+v\r\n")) as server, unresponsive_port() as unresponsive:
        resolve_to(monkeypatch, unresponsive, server.address.port)
        shells.run(shell, scenario, (NAME, 1))


def test_refused_address_is_skipped_immediately(shell: str, monkeypatch: pytest.MonkeyPatch) -> None:
    async def scenario(client: Any) -> None:
        assert await client.get("k") == b"v"

    # With this delay, waiting before the next attempt would use up the entire connect timeout.
    monkeypatch.setattr(dialing, "ATTEMPT_DELAY_MS", round(1_000 * shells.CONNECT_TIMEOUT_S))
    with ScriptedServer(reply_sequence(b"+v\r\n")) as server:
        resolve_to(monkeypatch, free_port(), free_port(), server.address.port)
        shells.run(shell, scenario, (NAME, 1))


@pytest.mark.parametrize("name", [NAME, "no..name"])
def test_connect_fails_within_the_timeout_if_no_address_responds(
    shell: str, name: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def scenario(client: Any) -> None:
        start_s = time.monotonic()
        with pytest.raises(NoNodeReachableError) as caught:
            await client.get("k")
        assert time.monotonic() - start_s < shells.CONNECT_TIMEOUT_S
        ((_, cause),) = caught.value.causes
        assert isinstance(cause, ConnectionFailedError | DeadlineExceededError)

    with unresponsive_port() as unresponsive:
        resolve_to(monkeypatch, unresponsive, unresponsive)
        shells.run(shell, scenario, (name, 1), connect_timeout_s=0.3)


def test_address_families_are_interleaved() -> None:
    def info(family: socket.AddressFamily, host: str) -> AddressInfo:
        return family, socket.SOCK_STREAM, 6, "", (host, 1)

    found = [info(socket.AF_INET6, "::1"), info(socket.AF_INET6, "::2"), info(socket.AF_INET, "127.0.0.1")]
    assert [target[0] for *_, target in interleave_families(found)] == ["::1", "127.0.0.1", "::2"]
