"""Each fork request gets its own process, even after other requests have failed."""

import contextlib
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import cast

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from pycluster.runtime.frames import FrameError, FrameStream, encode_frame
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.processes import forker as forker_module
from pycluster.supervisor.processes.forker import Forker, ForkServerProcess

TIMEOUT_S = 30
NOT_A_DESCRIPTOR = -1


class _FakeForkServer:
    """Replies to each request with the pid that the request contains."""

    def __init__(self, _log_file: Path) -> None:
        self.channel, self.other_end = socket.socketpair()
        self.other_end.sendall(encode_frame({"v": 1, "t": "Ready"}))

    async def serve(self) -> None:
        stream = FrameStream(trio.SocketStream(trio.socket.from_stdlib_socket(self.other_end)))
        try:
            while request := await stream.receive():
                await stream.send({"v": 1, "t": "Forked", "pid": request["pid"], "start_ticks": 1})
        except FrameError:
            pass  # The real fork server also exits if its input ends within a frame.
        finally:
            await stream.aclose()

    def close(self) -> None:
        self.channel.close()


@pytest.fixture
async def first_server() -> AsyncIterator[_FakeForkServer]:
    """A fork server that is ready, but reads no request until the test calls `serve`."""
    server = _FakeForkServer(Path())
    with server.other_end:
        yield server


@pytest.fixture
async def forker(
    first_server: _FakeForkServer, nursery: trio.Nursery, monkeypatch: pytest.MonkeyPatch
) -> Forker:
    def start_server(log_file: Path) -> _FakeForkServer:
        server = _FakeForkServer(log_file)
        trio.from_thread.run_sync(nursery.start_soon, server.serve)
        return server

    monkeypatch.setattr(forker_module, "ForkServerProcess", start_server)
    forker = Forker(Path(), cast("ForkServerProcess", first_server))
    nursery.start_soon(forker.run)
    await forker.wait_ready()
    return forker


async def _fork_all(forker: Forker, pids: range, started: dict[int, int]) -> None:
    """Request these pids concurrently, and record the pid that each successful request gets."""

    async def fork(pid: int) -> None:
        with contextlib.suppress(StartError):
            started[pid] = (await forker.fork({"pid": pid})).pid

    async with trio.open_nursery() as tasks:
        for pid in pids:
            tasks.start_soon(fork, pid)


async def _assert_replies_match_requests(forker: Forker) -> None:
    started: dict[int, int] = {}
    with trio.move_on_after(TIMEOUT_S):
        await _fork_all(forker, range(100, 104), started)
    assert started == {pid: pid for pid in range(100, 104)}


async def test_fork_server_dies_while_requests_wait_for_each_other(
    forker: Forker, first_server: _FakeForkServer
) -> None:
    started: dict[int, int] = {}
    first_server.other_end.close()
    with trio.fail_after(TIMEOUT_S):
        await _fork_all(forker, range(1, 20), started)
    assert [*started] == [*started.values()]
    await _assert_replies_match_requests(forker)


async def test_request_cannot_be_sent_to_a_running_fork_server(
    forker: Forker, first_server: _FakeForkServer, nursery: trio.Nursery
) -> None:
    nursery.start_soon(first_server.serve)
    await wait_all_tasks_blocked()
    with pytest.raises(StartError):
        await forker.fork({"pid": 1}, [NOT_A_DESCRIPTOR])
    await _assert_replies_match_requests(forker)


async def test_request_is_cancelled_while_it_is_being_sent(
    forker: Forker, first_server: _FakeForkServer, nursery: trio.Nursery
) -> None:
    buffer_bytes = first_server.channel.getsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF)
    async with trio.open_nursery() as tasks:
        tasks.start_soon(forker.fork, {"pid": 1, "spec": bytes(4 * buffer_bytes)})
        await wait_all_tasks_blocked()
        tasks.cancel_scope.cancel()
    nursery.start_soon(first_server.serve)
    await _assert_replies_match_requests(forker)
