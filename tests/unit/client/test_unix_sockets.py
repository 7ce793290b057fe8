import contextlib
import os
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from pycluster.client.address import Address
from pycluster.client.errors import ConnectionFailedError, ResponseError
from pycluster.client.unix_sockets import UnixSockets, own_address

NODE = Address("127.0.0.1", 7000)
US = "127.0.0.1:5000"
RUN = "a" * 40


@contextlib.contextmanager
def listening(path: Path) -> Iterator[list[object]]:
    """Listen on a Unix socket at `path`, and yield the discovery reply of a node that owns it."""
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        server.listen()
        yield [str(path).encode(), os.geteuid(), RUN.encode(), US.encode()]


def test_a_node_is_reached_at_the_socket_that_it_has_named(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as answer:
        assert sockets.connect(NODE) is None
        sockets.handle_discovery_reply(NODE, answer, US)
        connected = sockets.connect(NODE)
        assert connected is not None
        with connected:
            assert own_address(connected) == str(tmp_path / "a")
            sockets.handle_discovery_reply(NODE, answer, own_address(connected))
    assert sockets.connect(NODE) is None


def test_a_proxy_is_not_passed_over(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as answer:
        sockets.handle_discovery_reply(NODE, answer, "127.0.0.1:5001")
        assert sockets.connect(NODE) is None


def test_nobody_hears_a_password_who_is_another_user(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as [path, user, *rest]:
        assert isinstance(user, int)
        sockets.handle_discovery_reply(NODE, [path, user + 1, *rest], US)
        assert sockets.connect(NODE) is None


def test_another_node_at_the_same_path_is_not_taken_for_this_one(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as answer:
        sockets.handle_discovery_reply(NODE, answer, US)
        [path, user, _run, address] = answer
        for other in ([path, user, b"b" * 40, address], ResponseError("ERR unknown"), None):
            with pytest.raises(ConnectionFailedError, match="another process listens"):
                sockets.handle_discovery_reply(NODE, other, str(tmp_path / "a"))


@pytest.mark.parametrize("answer", [None, b"OK", [], [b"/a"], ResponseError("ERR unknown subcommand")])
def test_servers_without_such_a_socket_are_reached_by_tcp(answer: object) -> None:
    sockets = UnixSockets()
    sockets.handle_discovery_reply(NODE, answer, US)
    assert sockets.connect(NODE) is None


def test_our_address_is_known_where_both_ends_are_on_this_machine() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as ours,
    ):
        host, port = ours.getsockname()
        assert own_address(ours) == f"{host}:{port}"
    with socket.socket() as unconnected:
        assert own_address(unconnected) == ""
