"""Runs the supervisor and other commands of a temporary cluster directory."""

import socket
import subprocess
import sys
from collections.abc import Sequence

from pycluster.runtime.secret_settings import move_secrets_to_env
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError
from pycluster.supervisor.processes.lifeline import last_error_line

START_TIMEOUT_S = 150
"""Longer than a host's own startup timeout, so that the host can report why it failed."""


class Supervisor:
    """The supervisor of one host. It stops the host when the calling process exits."""

    def __init__(self, directory: ClusterDirectory, host_name: str) -> None:
        self.command_prefix: tuple[str, ...] = ()
        self._directory = directory
        self._host_name = host_name
        self._running: tuple[subprocess.Popen[str], socket.socket] | None = None

    def start(self, *options: str) -> None:
        """Run ``up``, after any earlier supervisor has exited, and wait until the host serves.

        Raises:
            StartError: The host failed to start. The message gives the reason.
        """
        self.close()
        lifeline, child_end = socket.socketpair()
        with child_end:
            descriptor = child_end.fileno()
            process = self.start_command("up", *options, "--lifeline", str(descriptor), pass_fds=[descriptor])
        self._running = process, lifeline
        lifeline.settimeout(START_TIMEOUT_S)
        try:
            # The supervisor writes a line once all nodes serve. EOF means that it has exited.
            if not lifeline.recv(1):
                raise StartError(f"host {self._host_name}: {last_error_line(process)}")
        except TimeoutError as exc:
            raise StartError(
                f"host {self._host_name} did not start serving within {START_TIMEOUT_S} s"
            ) from exc

    def close(self) -> None:
        """Stop the supervisor if it is running, and wait until it has exited."""
        if self._running is not None:
            process, lifeline = self._running
            self._running = None
            lifeline.close()
            process.wait()

    def start_command(self, *args: str, pass_fds: Sequence[int] = ()) -> "subprocess.Popen[str]":
        """Start a pycluster command on the host's directory, unless it has the option ``--from``."""
        command = ["pycluster.supervisor", args[0]] if "--from" in args else self._module_args(args[0])
        return subprocess.Popen(
            [*self.command_prefix, sys.executable, "-m", *command, *args[1:]],
            # The passwords in the environment belong to another cluster.
            env=move_secrets_to_env({})[0],
            pass_fds=pass_fds,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.PIPE,
            text=True,
            start_new_session=True,
        )

    def _module_args(self, command: str) -> list[str]:
        return ["pycluster.supervisor", command, "--dir", str(self._directory.path)]
