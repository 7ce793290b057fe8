"""A request to the supervisor reports whether it may have been carried out."""

import pytest
import trio

from pycluster.runtime.sockets.private_socket import listen_privately
from pycluster.runtime.sockets.supervisor_request import (
    SUPERVISOR_SOCKET,
    NoSupervisorError,
    UnknownOutcomeError,
    request_supervisor,
)


async def test_request_without_a_supervisor_has_a_known_outcome(tmp_path):
    with pytest.raises(NoSupervisorError) as caught:
        await request_supervisor(tmp_path, {"t": "SetUser"})
    assert not isinstance(caught.value, UnknownOutcomeError)


async def test_exit_before_the_reply_leaves_the_outcome_unknown(tmp_path, nursery):
    socket = trio.socket.from_stdlib_socket(listen_privately(tmp_path / SUPERVISOR_SOCKET))
    nursery.start_soon(trio.serve_listeners, trio.SocketStream.receive_some, [trio.SocketListener(socket)])
    with pytest.raises(UnknownOutcomeError) as caught:
        await request_supervisor(tmp_path, {"t": "SetUser"})
    assert isinstance(caught.value, NoSupervisorError)
