"""Headless Chromium, controlled through the DevTools protocol over a socket pair."""

import contextlib
import json
import os
import socket
import subprocess
import tempfile
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from pycluster.bench.errors import BenchError
from pycluster.bench.servers import STOP_TIMEOUT_S, stop

CHROMIUM_FLAGS = (
    "--headless",
    "--disable-gpu",
    "--disable-quic",
    "--no-first-run",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    # Keep any remaining background requests from leaving this machine.
    "--no-proxy-server",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    "--remote-debugging-pipe",
)
TIMEOUT_S = 60.0
# Chromium reads commands from fd 3 and replies on fd 4. `Popen` cannot assign fd numbers, so a shell assigns
# them.
_PIPE_WRAPPER_COMMAND = ("sh", "-c", 'exec "$@" 3<&0 4>&0 </dev/null', "sh")


class Browser:
    """A running Chromium instance.

    Raises:
        BenchError: Chromium exited, rejected a command, or did not reply within ``TIMEOUT_S``.
    """

    def __init__(self, sock: socket.socket, log: Path) -> None:
        self._socket = sock
        self._log = log
        self._received = b""
        self._request_id = 0

    def call(self, method: str, session: str | None = None, **parameters: object) -> dict[str, Any]:
        """Send a command to the browser, or to the tab of ``session``, and return its result. Skips
        events.
        """
        self._request_id += 1
        request = {"id": self._request_id, "method": method, "params": parameters}
        if session is not None:
            request["sessionId"] = session
        try:
            self._socket.sendall(json.dumps(request).encode() + b"\0")
            while (reply := self._next_message()).get("id") != self._request_id:
                pass
        except OSError as exc:
            last_log_line = self._log.read_text(errors="replace").strip().rpartition("\n")[2]
            raise BenchError(f"chromium did not reply to {method}: {exc}: {last_log_line}") from exc
        if "error" in reply:
            raise BenchError(f"chromium rejected {method}: {reply['error']}")
        return dict(reply["result"])

    def _next_message(self) -> dict[str, Any]:
        while b"\0" not in self._received:
            if not (data := self._socket.recv(65_536)):
                raise ConnectionError("the process exited")
            self._received += data
        message, _, self._received = self._received.partition(b"\0")
        return dict(json.loads(message))


@contextlib.contextmanager
def launch_browser(program: str) -> Iterator[Browser]:
    """Run Chromium with a fresh profile for the duration of the block."""
    parent_socket, child_socket = socket.socketpair()
    # Chromium's child processes may still write to the profile briefly after it exits.
    with (
        parent_socket,
        tempfile.TemporaryDirectory(prefix="pycluster-bench-", ignore_cleanup_errors=True) as parent,
    ):
        # Chromium refuses to start as root unless the sandbox is disabled.
        as_root = ("--no-sandbox",) if os.geteuid() == 0 else ()
        argv = [
            *_PIPE_WRAPPER_COMMAND,
            program,
            *CHROMIUM_FLAGS,
            *as_root,
            f"--user-data-dir={parent}/profile",
            "about:blank",
        ]
        log = Path(parent, "output")
        with child_socket, log.open("wb") as output:
            process = subprocess.Popen(argv, stdin=child_socket.fileno(), stdout=output, stderr=output)
        parent_socket.settimeout(TIMEOUT_S)
        try:
            yield Browser(parent_socket, log)
        finally:
            # Chromium and its child processes exit when the DevTools connection closes.
            parent_socket.close()
            with contextlib.suppress(subprocess.TimeoutExpired):
                process.wait(STOP_TIMEOUT_S)
            stop(process)
