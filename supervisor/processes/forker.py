"""The supervisor's client of the fork server: starts it, sends fork requests and receives exit statuses."""

import logging
import os
import socket
import subprocess
import sys
from array import array
from collections import deque
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import trio

from pycluster.runtime.frames import FrameError, FrameStream, encode_frame
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.processes.orphans import reap_orphans

log = logging.getLogger(__name__)

# Limit on uncollected exit statuses; the oldest are dropped.
EXIT_STATUSES_MAX = 4_096
# Give up after this many consecutive fork servers exit before becoming ready.
FORK_SERVER_FAILURES_MAX = 5
# The fork server's exit report may arrive this long after the child's pidfd has signalled the exit.
EXIT_STATUS_TIMEOUT_S = 2.0


class ForkServerProcess:
    """A fork server process and its socket. It can be started before trio runs, so that both load in
    parallel.
    """

    def __init__(self, log_file: Path) -> None:
        """Start the process with its output going to `log_file`. Raises `OSError`."""
        self.channel, child_end = socket.socketpair()
        with child_end, log_file.open("ab") as output:
            self._process = subprocess.Popen(
                [sys.executable, "-m", "pycluster.supervisor.nursery", str(child_end.fileno())],
                pass_fds=[child_end.fileno()],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                # Use a separate session, so that Ctrl-C only reaches the supervisor, which then stops the
                # other processes.
                start_new_session=True,
            )

    def close(self) -> None:
        """Close the socket, which makes the fork server exit, and reap it. Its children keep running."""
        self.channel.close()
        try:
            self._process.wait(timeout=1)
        except subprocess.TimeoutExpired:
            self._process.kill()
            self._process.wait()


class Forker:
    """Forks processes through a fork server, and restarts the fork server when it dies."""

    def __init__(self, log_file: Path, fork_server: ForkServerProcess) -> None:
        self._log_file = log_file
        self._fork_server = fork_server
        self._stream: FrameStream | None = None
        self._send_lock = trio.Lock()
        self._failures = 0
        self._failure: str | None = None
        self._changed = trio.Event()
        # The requests that await a reply from the current fork server, in the order in which they were sent.
        self._pending: deque[trio.MemorySendChannel[ProcessIdentity]] = deque()
        # Children of the current fork server whose exit is not reported yet. The fork server cannot report on
        # other processes.
        self._children: set[int] = set()
        self._statuses: dict[int, int] = {}

    async def run(self) -> None:
        """Keep a fork server running and read its reports until cancelled. As PID 1, also reap orphans."""
        async with trio.open_nursery() as tasks:
            if os.getpid() == 1:
                tasks.start_soon(reap_orphans)
            await self._supervise_fork_server()

    async def _supervise_fork_server(self) -> None:
        try:
            await self._read_reports()
            while self._failure is None:
                log.warning("the fork server exited; restarting it")
                self._fork_server.close()
                # Opening the log waits for the disk.
                self._fork_server = await trio.to_thread.run_sync(ForkServerProcess, self._log_file)
                await self._read_reports()
            log.error("can no longer start processes: %s", self._failure)
        finally:
            self._fork_server.close()

    async def wait_ready(self) -> FrameStream:
        """Wait until a fork server is ready and return its connection. Raises `StartError` if none can be
        started.
        """
        while self._stream is None:
            if self._failure is not None:
                raise StartError(self._failure)
            await self._changed.wait()
        return self._stream

    async def fork(self, request: dict[str, Any], descriptors: Sequence[int] = ()) -> ProcessIdentity:
        """Send a `Fork` request with these descriptors, and return the new child.

        Raises:
            StartError: the fork server cannot start, or exited before replying.
        """
        frame = encode_frame({"v": 1, "t": "Fork", "descriptors": len(descriptors), **request})
        sender, receiver = trio.open_memory_channel[ProcessIdentity](1)
        try:
            async with self._send_lock:
                # There must be no checkpoint between these two lines. Otherwise, the fork server could exit
                # in between, and this request would take a reply of the next fork server.
                stream = await self.wait_ready()
                self._pending.append(sender)
                await self._send(stream, frame, descriptors)
            return await receiver.receive()
        except (OSError, trio.EndOfChannel, trio.BrokenResourceError, trio.ClosedResourceError) as exc:
            raise StartError("the fork server exited before it could start the process") from exc

    async def _send(self, stream: FrameStream, frame: bytes, descriptors: Sequence[int]) -> None:
        """Send a request. If that fails, replace the fork server, because replies are matched by order."""
        connection = self._connection
        ancillary = (socket.SOL_SOCKET, socket.SCM_RIGHTS, array("i", descriptors))
        try:
            sent = await connection.sendmsg([frame], [ancillary]) if descriptors else 0
            await stream.send_encoded(frame[sent:])
        except BaseException:
            if self._stream is stream:
                self._stream = None
                # The fork server still replies to the earlier requests, and then exits.
                connection.shutdown(socket.SHUT_WR)
            raise

    async def exit_status(self, pid: int) -> int | None:
        """Return an exited child's status, negative for a signal. None if no fork server of this process
        reported it.
        """
        with trio.move_on_after(EXIT_STATUS_TIMEOUT_S):
            while pid in self._children:
                await self._changed.wait()
        return self._statuses.pop(pid, None)

    async def _read_reports(self) -> None:
        self._connection = trio.socket.from_stdlib_socket(self._fork_server.channel)
        stream = FrameStream(trio.SocketStream(self._connection))
        try:
            while (message := await stream.receive()) is not None:
                self._handle(message, stream)
        except (trio.BrokenResourceError, FrameError) as exc:
            log.warning("lost the connection to the fork server: %s", exc)
        finally:
            self._stream = None
            self._children.clear()
            self._failures += 1
            if self._failures >= FORK_SERVER_FAILURES_MAX and self._failure is None:
                self._failure = "the fork server keeps exiting"
            self._wake_waiters()
            while self._pending:
                self._pending.popleft().close()
            with trio.CancelScope(shield=True):
                await stream.aclose()

    def _wake_waiters(self) -> None:
        self._changed.set()
        self._changed = trio.Event()

    def _handle(self, message: dict[str, Any], stream: FrameStream) -> None:
        match message["t"]:
            case "Ready":
                self._failures = 0
                self._stream = stream
                self._wake_waiters()
            case "Failed":
                self._failure = message["reason"]
            case "Forked":
                identity = ProcessIdentity(message["pid"], message["start_ticks"])
                self._children.add(identity.pid)
                self._pending.popleft().send_nowait(identity)
            case "Exited":
                self._children.discard(message["pid"])
                self._statuses[message["pid"]] = message["status"]
                while len(self._statuses) > EXIT_STATUSES_MAX:
                    del self._statuses[next(iter(self._statuses))]
                self._wake_waiters()
