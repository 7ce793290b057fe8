"""Fixtures: servers that receive bad input, and a bystander client that must keep being served."""

from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from differential.server import Server, start_oracle, start_subject

type StartServer = Callable[..., Server]


@pytest.fixture
def start_ours(tmp_path: Path) -> Iterator[StartServer]:
    """Return a factory that starts a pycluster node with options such as ``maxclients="20"``.

    The nodes are stopped after the test.
    """
    yield from _starter(start_subject, tmp_path)


@pytest.fixture
def start_valkey(tmp_path: Path) -> Iterator[StartServer]:
    """Like ``start_ours``, but for Valkey."""
    yield from _starter(start_oracle, tmp_path)


@pytest.fixture(scope="module")
def ours(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A pycluster node shared by a module's tests, which must leave its state unchanged."""
    with start_subject(tmp_path_factory.mktemp("subject")) as server:
        yield server


@pytest.fixture(scope="module")
def valkey(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Server]:
    """A Valkey server shared by a module's tests, which must leave its state unchanged."""
    with start_oracle(tmp_path_factory.mktemp("oracle")) as server:
        yield server


@pytest.fixture
def bystander(ours: Server) -> Iterator[None]:
    """Connect a second client to ``ours`` and check that its connection still works after the test."""
    with ours.connect() as wire:
        assert wire.call(b"SET", b"bystander", b"here").raw == b"+OK\r\n"
        yield
        assert wire.call(b"GET", b"bystander").raw == b"$4\r\nhere\r\n"
        assert ours.process.poll() is None


def _starter(start: Callable[..., Server], folder: Path) -> Iterator[StartServer]:
    started: list[Server] = []

    def start_and_track(**options: str) -> Server:
        started.append(start(folder, **options))
        return started[-1]

    yield start_and_track
    for server in started:
        server.stop()
