"""Fixtures that run servers for the duration of a test."""

from collections.abc import Iterator
from pathlib import Path

import pytest
from replication.servers import Peer, StartPeer
from replication.servers import start as start_peer
from support.tcp_proxy import TcpProxy


@pytest.fixture
def start(tmp_path: Path) -> Iterator[StartPeer]:
    """A factory that starts an `ours`, `valkey` or `redis` server and stops it after the test."""
    started: list[Peer] = []

    def start_server(kind: str = "ours", **options: str) -> Peer:
        peer = start_peer(kind, tmp_path / f"{kind}-{len(started)}", **options)
        started.append(peer)
        return peer

    yield start_server
    for peer in started:
        peer.client.close()
        peer.process.stop()


@pytest.fixture
def proxy() -> Iterator[TcpProxy]:
    """A proxy whose connections can be cut."""
    with TcpProxy() as proxy:
        yield proxy
