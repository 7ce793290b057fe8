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
CLIENT_ADDRESS = "127.0.0.1:5000"
RUN_ID = "a" * 40


@contextlib.contextmanager
def listening(path: Path) -> Iterator[list[object]]:
    """Listen on a Unix socket at `path`, and yield the discovery reply of a node that owns it."""
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(path))
        server.listen()
        yield [str(path).encode(), os.geteuid(), RUN_ID.encode(), CLIENT_ADDRESS.encode()]


def test_client_connects_to_the_unix_socket_that_the_node_advertises(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as reply:
        assert sockets.connect(NODE) is None
        sockets.handle_discovery_reply(NODE, reply, CLIENT_ADDRESS)
        connected = sockets.connect(NODE)
        assert connected is not None
        with connected:
            assert own_address(connected) == str(tmp_path / "a")
            sockets.handle_discovery_reply(NODE, reply, own_address(connected))
    assert sockets.connect(NODE) is None


def test_unix_socket_is_not_used_to_bypass_a_proxy(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as reply:
        sockets.handle_discovery_reply(NODE, reply, "127.0.0.1:5001")
        assert sockets.connect(NODE) is None


def test_unix_socket_owned_by_another_user_is_not_used(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as [path, user, *rest]:
        assert isinstance(user, int)
        sockets.handle_discovery_reply(NODE, [path, user + 1, *rest], CLIENT_ADDRESS)
        assert sockets.connect(NODE) is None


def test_different_node_on_the_same_socket_path_is_rejected(tmp_path: Path) -> None:
    sockets = UnixSockets()
    with listening(tmp_path / "a") as reply:
        sockets.handle_discovery_reply(NODE, reply, CLIENT_ADDRESS)
        [path, user, _run_id, address] = reply
        for other in ([path, user, b"b" * 40, address], ResponseError("ERR unknown"), None):
            with pytest.raises(ConnectionFailedError, match="another process is listening"):
                sockets.handle_discovery_reply(NODE, other, str(tmp_path / "a"))


@pytest.mark.parametrize("reply", [None, b"OK", [], [b"/a"], ResponseError("ERR unknown subcommand")])
def test_server_without_a_unix_socket_is_reached_over_tcp(reply: object) -> None:
    sockets = UnixSockets()
    sockets.handle_discovery_reply(NODE, reply, CLIENT_ADDRESS)
    assert sockets.connect(NODE) is None


def test_local_address_is_reported_for_a_connected_socket() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_connection(server.getsockname()) as ours,
    ):
        host, port = ours.getsockname()
        assert own_address(ours) == f"{host}:{port}"
    with socket.socket() as unconnected:
        assert own_address(unconnected) == ""
