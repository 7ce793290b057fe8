"""The fork server's main loop: forks children on request and reports their exits."""

import contextlib
import gc
import os
import select
import signal
import socket
import sys
import traceback
from typing import Any, NoReturn

from pycluster.runtime.frames import FrameDecoder, encode_frame
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.reporting.line_queue import flush_all
from pycluster.runtime.reporting.logs import indent_traceback
from pycluster.runtime.sockets.shared_sockets import DESCRIPTORS_MAX
from pycluster.supervisor.processes.child_setup import EntryPoints, run_child

RECEIVE_BYTES = 64 * 1024


class ForkServer:
    """Forks children and collects their exit statuses. Single-threaded, with no event loop."""

    def __init__(self, channel: socket.socket, entry_points: EntryPoints) -> None:
        self._entry_points = entry_points
        self._channel = channel
        self._decoder = FrameDecoder()
        self._received_fds: list[int] = []
        self._wakeup_read, self._wakeup_write = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)

    def serve(self) -> None:
        """Serve fork requests and report exits until the supervisor disconnects."""
        signal.signal(signal.SIGCHLD, lambda _signum, _frame: None)
        signal.set_wakeup_fd(self._wakeup_write, warn_on_full_buffer=False)
        poll = select.poll()
        poll.register(self._channel, select.POLLIN)
        poll.register(self._wakeup_read, select.POLLIN)
        # A dead supervisor can show up as an error on send as well as on receive.
        with contextlib.suppress(BrokenPipeError, ConnectionResetError):
            self._send({"t": "Ready"})
            while True:
                ready = {descriptor for descriptor, _event in poll.poll()}
                if self._wakeup_read in ready:
                    os.read(self._wakeup_read, RECEIVE_BYTES)
                    self._reap()
                if self._channel.fileno() in ready and not self._receive():
                    return

    def _receive(self) -> bool:
        data, fds, _flags, _address = socket.recv_fds(self._channel, RECEIVE_BYTES, DESCRIPTORS_MAX)
        self._received_fds += fds
        self._decoder.feed(data)
        while (request := self._decoder.next_frame()) is not None:
            # Descriptors arrive with the first bytes of their frame, in frame order.
            count = request.get("descriptors", 0)
            sockets, self._received_fds = self._received_fds[:count], self._received_fds[count:]
            pid = os.fork()
            if pid == 0:
                self._run_child(request, sockets)
            for descriptor in sockets:
                os.close(descriptor)
            identity = ProcessIdentity.from_pid(pid)
            self._send({"t": "Forked", "pid": pid, "start_ticks": identity.start_ticks if identity else 0})
        return bool(data)

    def _reap(self) -> None:
        while True:
            try:
                pid, status = os.waitpid(-1, os.WNOHANG)
            except ChildProcessError:
                return
            if pid == 0:
                return
            self._send({"t": "Exited", "pid": pid, "status": os.waitstatus_to_exitcode(status)})

    def _send(self, message: dict[str, Any]) -> None:
        self._channel.sendall(encode_frame({"v": 1, **message}))

    def _run_child(self, request: dict[str, Any], sockets: list[int]) -> NoReturn:
        """In the child: run the process that `request` describes, then exit."""
        status = 1
        try:
            signal.set_wakeup_fd(-1)
            for signum in (signal.SIGCHLD, signal.SIGTERM):
                signal.signal(signum, signal.SIG_DFL)
            signal.signal(signal.SIGINT, signal.default_int_handler)
            self._channel.close()
            for descriptor in self._received_fds:
                # These descriptors belong to another child. Left open here, they would keep a port open after
                # it is closed.
                os.close(descriptor)
            os.close(self._wakeup_read)
            os.close(self._wakeup_write)
            gc.enable()
            status = run_child(request, sockets, self._entry_points)
        except SystemExit as exc:
            status = exc.code if isinstance(exc.code, int) else int(exc.code is not None)
        except BaseException:
            flush_all()
            print(indent_traceback(traceback.format_exc()), file=sys.stderr)
        finally:
            with contextlib.suppress(Exception):
                flush_all()
                sys.stdout.flush()
                sys.stderr.flush()
            os._exit(status)
