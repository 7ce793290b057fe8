"""The errors that a node gets for a request to its supervisor."""

import socket
from pathlib import Path

import trio.testing

from pycluster.node.commands.meet import send_supervisor_request
from pycluster.runtime.sockets.supervisor_request import SUPERVISOR_SOCKET


async def test_request_to_a_hung_or_missing_supervisor_returns_an_error(
    tmp_path: Path, autojump_clock: trio.testing.MockClock
) -> None:
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(str(tmp_path / SUPERVISOR_SOCKET))
        server.listen()
        assert "is not responding" in await send_supervisor_request(tmp_path, {"t": "Meet"})
    assert "no supervisor" in await send_supervisor_request(tmp_path, {"t": "Meet"})
