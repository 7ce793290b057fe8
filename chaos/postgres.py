"""A temporary PostgreSQL server on the loopback interface, for tests, chaos runs and benchmarks."""

import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, Self

import psutil

from pycluster.supervisor.changes.checks.ports import find_free_port_range

PROGRAMS_VARIABLE: Final = "PYCLUSTER_POSTGRES"
"""The environment variable that names the directory of `postgres` and `initdb`."""
START_TIMEOUT_S: Final = 60

_INSTALLED_BY_SCRIPTS: Final = Path(__file__).parents[1] / "build" / "postgresql" / "bin"
_SETTINGS: Final = {
    "listen_addresses": "127.0.0.1",
    "unix_socket_directories": "",
    "wal_level": "logical",
    "max_replication_slots": "30",
    "max_wal_senders": "30",
    "shared_buffers": "32MB",
    "dynamic_shared_memory_type": "mmap",
    "fsync": "off",
}
_NOBODY: Final = 65_534


class PostgresError(OSError):
    """PostgreSQL is not installed, or failed to start."""


def find_programs() -> Path:
    """Return the directory of PostgreSQL's server programs. Raises PostgresError."""
    chosen, on_path = os.environ.get(PROGRAMS_VARIABLE), shutil.which("postgres")
    debian = sorted(Path("/usr/lib/postgresql").glob("*/bin"), reverse=True)
    others = [_INSTALLED_BY_SCRIPTS, *([Path(on_path).resolve().parent] if on_path else []), *debian]
    for directory in [Path(chosen)] if chosen else others:
        if os.access(directory / "postgres", os.X_OK):
            return directory
    raise PostgresError(
        f"PostgreSQL is not installed; install it (Debian: apt install postgresql), or set "
        f"{PROGRAMS_VARIABLE} to the directory of its programs"
    )


class PostgresServer:
    """A server with the superuser `postgres` and no passwords. It runs inside its `with` block.

    Args:
        settings: Additional server settings. They may be changed before a restart.
        primary: A server to replicate from, as a hot standby.
    """

    def __init__(
        self, settings: Mapping[str, str] | None = None, primary: PostgresServer | None = None
    ) -> None:
        self.settings, self._primary = _SETTINGS | dict(settings or {}), primary
        self._programs, self.port = find_programs(), find_free_port_range(1)
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        self._directory = Path(tempfile.mkdtemp(prefix="pycluster-postgres-"))
        self.data, self.log = self._directory / "data", self._directory / "log"
        try:
            self._launcher, self._identity = _unprivileged(self._programs, self._directory)
            if self._primary is None:
                self.run("initdb", "-D", str(self.data), "-U", "postgres", "-E", "UTF8", "--no-locale", "-N")
            else:
                self.run(
                    "pg_basebackup", "-D", str(self.data), "-d", self._primary.dsn(), "-R", "-N", "-cfast"
                )
            self.start()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.kill()
        shutil.rmtree(self._directory)

    def dsn(self, database: str = "postgres", user: str = "postgres") -> str:
        """Return a connection URL."""
        return f"postgresql://{user}@127.0.0.1:{self.port}/{database}"

    def run(self, program: str, *args: str) -> None:
        """Run one of PostgreSQL's programs as the server's user. Raises PostgresError if it fails."""
        command = [*self._launcher, str(self._programs / program), *args]
        done = subprocess.run(
            command, capture_output=True, text=True, timeout=START_TIMEOUT_S, check=False, **self._identity
        )
        if done.returncode:
            raise PostgresError(f"{program} failed: {done.stderr.strip() or done.stdout.strip()}")

    def start(self) -> None:
        """Start the server and wait until it accepts connections. Raises PostgresError."""
        options = [f"--{name}={value}" for name, value in {**self.settings, "port": self.port}.items()]
        command = [*self._launcher, str(self._programs / "postgres"), "-D", str(self.data), *options]
        pid_file, deadline = self.data / "postmaster.pid", time.monotonic() + START_TIMEOUT_S
        pid_file.unlink(missing_ok=True)
        with self.log.open("ab") as log:
            self._process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, **self._identity
            )
        while self._process.poll() is None and time.monotonic() < deadline:
            with suppress(FileNotFoundError):
                if pid_file.read_text().split()[-1:] == ["ready"]:
                    return
            time.sleep(0.02)
        raise PostgresError(f"PostgreSQL did not start: {self.log.read_text(errors='replace')[-2_000:]}")

    def stop(self) -> None:
        """Stop the server with a fast shutdown, and wait until it has exited."""
        if self._process is not None:
            self._process.send_signal(signal.SIGINT)
            self._process.wait(START_TIMEOUT_S)

    def send_signal(self, number: signal.Signals) -> list[psutil.Process]:
        """Send a signal to all processes of the server, and return them."""
        if self._process is None or self._process.poll() is not None:
            return []
        server = psutil.Process(self._process.pid)
        server.suspend()  # it must not start another process meanwhile
        processes = [*server.children(recursive=True), server]
        for process in processes:
            with suppress(psutil.NoSuchProcess):
                process.send_signal(number)
        return processes

    def kill(self) -> None:
        """Kill all processes of the server, as in a crash. :meth:`start` then recovers its data."""
        processes, deadline = self.send_signal(signal.SIGKILL), time.monotonic() + START_TIMEOUT_S
        if self._process is not None:
            self._process.wait()
        while any(map(_is_alive, processes)) and time.monotonic() < deadline:
            time.sleep(0.01)


def _is_alive(process: psutil.Process) -> bool:
    try:
        return process.is_running() and process.status() != psutil.STATUS_ZOMBIE
    except psutil.NoSuchProcess:
        return False


def _unprivileged(programs: Path, directory: Path) -> tuple[list[str], dict[str, Any]]:
    """Return a command prefix and `subprocess` arguments for PostgreSQL, which refuses to run as root."""
    if os.geteuid():
        return [], {"cwd": directory}
    os.chown(directory, _NOBODY, _NOBODY)
    if all(one.stat().st_mode & 0o001 for one in (*programs.resolve().parents, *directory.parents)):
        return [], {"cwd": directory, "user": _NOBODY, "group": _NOBODY, "extra_groups": []}
    # A parent, such as a home directory, is private. The securebit makes access(2) honour the capability.
    identity = (f"--reuid={_NOBODY}", f"--regid={_NOBODY}", "--clear-groups", "--securebits=+no_setuid_fixup")
    capability = ("--inh-caps=+dac_read_search", "--ambient-caps=+dac_read_search")
    return ["setpriv", *identity, *capability], {"cwd": directory}
