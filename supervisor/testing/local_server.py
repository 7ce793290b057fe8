"""A temporary standalone node for test suites, managed by a `with` block."""

import contextlib
import shutil
import socket
import subprocess
import tempfile
from collections.abc import Mapping
from pathlib import Path
from types import TracebackType
from typing import Self
from urllib.parse import quote

from pycluster.supervisor.errors import InputError, StartError, SupervisorError
from pycluster.supervisor.monitoring.connections.exchange import pack_command
from pycluster.supervisor.processes.lifeline import start_with_lifeline
from pycluster.supervisor.testing.port_retries import PortRetries

HOST = "127.0.0.1"
READY_LOG_MESSAGE = "Ready to accept connections"
STOP_TIMEOUT_S = 10
TIMEOUT_S = 30


class LocalServer:
    """A standalone node without save points that runs on this machine for the duration of a `with` block.

    It stops when the block exits, or if the calling process dies.

    Args:
        port: The port to listen on; 0 picks a free port.
        settings: Redis settings by name, as in redis.conf.

    Raises (from `start` and on entering the block):
        InputError: a setting is invalid, or the port is in use.
        StartError: the server failed to start; the message gives the cause.
    """

    def __init__(self, *, port: int = 0, settings: Mapping[str, str] | None = None) -> None:
        self._requested_port = port
        self._port = 0
        self._settings = {"save": "", **(settings or {})}
        self._directory: Path | None = None
        self._process: subprocess.Popen[str] | None = None
        self._lifeline: socket.socket | None = None

    @property
    def address(self) -> tuple[str, int]:
        """The server's host and port."""
        self._require_started()
        return HOST, self._port

    @property
    def url(self) -> str:
        """The server's URL, `redis://HOST:PORT`, including the password if one is set."""
        host, port = self.address
        return f"redis://{self._url_credentials()}{host}:{port}"

    @property
    def unix_socket(self) -> Path:
        """The path of the server's Unix socket."""
        return self._require_started() / "redis.sock"

    def start(self) -> Self:
        """Start the server and wait until it accepts connections. Does nothing if it is already running."""
        retries = PortRetries(is_port_fixed=bool(self._requested_port))
        while self._process is None:
            self._port = self._requested_port or _free_port()
            try:
                self._launch()
            except InputError as exc:
                self.stop()
                if not retries.should_retry(exc):
                    raise
            except BaseException:
                self.stop()
                raise
        return self

    def stop(self) -> None:
        """Stop the server and remove its files. Safe to call more than once."""
        if self._lifeline is not None:
            self._lifeline.close()
            self._lifeline = None
        if self._process is not None:
            try:
                self._process.wait(STOP_TIMEOUT_S)
            except subprocess.TimeoutExpired:
                self._process.kill()
            self._process.communicate()
            self._process = None
        if self._directory is not None:
            shutil.rmtree(self._directory, ignore_errors=True)
            self._directory = None

    def empty(self) -> None:
        """Delete all keys in all databases. Raise `SupervisorError` if the server rejects the command."""
        # Use the Unix socket: if the server has died, an unrelated server may be listening on its port.
        with socket.socket(socket.AF_UNIX) as connection:
            connection.settimeout(TIMEOUT_S)
            connection.connect(str(self.unix_socket))
            password = self._settings.get("requirepass")
            for command in [*([("AUTH", password)] if password else []), ("FLUSHALL",)]:
                connection.sendall(pack_command(command))
                if connection.recv(5, socket.MSG_WAITALL) != b"+OK\r\n":
                    raise SupervisorError(f"the server on port {self._port} rejected {command[0]}")

    def __enter__(self) -> Self:
        return self.start()

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.stop()

    def _launch(self) -> None:
        self._directory = Path(tempfile.mkdtemp(prefix="pycluster-"))
        own = {
            "bind": HOST,
            "port": str(self._port),
            "dir": str(self._directory),
            "unixsocket": str(self._directory / "redis.sock"),
        }
        self._process, self._lifeline = start_with_lifeline(
            lambda lifeline: ["pycluster.cli.redis_server.companion", lifeline],
            {**self._settings, **own},
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
        )
        assert self._process.stdout is not None
        output = []
        for line in self._process.stdout:
            if READY_LOG_MESSAGE in line:
                return
            output.append(line)
        raise (InputError if output else StartError)(
            "".join(output).strip() or "the server exited during startup"
        )

    def _url_credentials(self) -> str:
        password = self._settings.get("requirepass")
        return f":{quote(password, safe='')}@" if password else ""

    def _require_started(self) -> Path:
        if self._directory is None or self._process is None:
            raise SupervisorError("the server has not been started")
        return self._directory


def _free_port() -> int:
    with contextlib.closing(socket.socket()) as probe:
        probe.bind((HOST, 0))
        port: int = probe.getsockname()[1]
        return port
