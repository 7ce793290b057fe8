"""The harness for one host on this machine: starts it, runs its commands and checks its health."""

import socket
import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from pathlib import Path

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.runtime.secret_settings import move_secrets_to_env
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.state_file import load
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.monitoring.connections import control
from pycluster.supervisor.monitoring.report.report import SERVING, NodeReport
from pycluster.supervisor.processes.lifeline import last_error_line

START_TIMEOUT_S = 150
"""Longer than a host's own startup timeout, so that the host can report why it failed."""
COMMAND_TIMEOUT_S = 180


class LocalHost:
    """A host in the directory ``path``, which stops when this process exits. ``name`` is its IP address."""

    def __init__(self, path: Path, name: str = "127.0.0.1") -> None:
        self.directory = ClusterDirectory(path)
        self.name = name
        self.command_prefix: tuple[str, ...] = ()
        self._running: tuple[subprocess.Popen[str], socket.socket] | None = None

    @property
    def cluster_map(self) -> ClusterMap:
        """The cluster map that this host's bus has persisted."""
        return load_persistent_state(self.directory.path).committed_map

    @property
    def host_id(self) -> str:
        """The host's id in the cluster map."""
        return load_persistent_state(self.directory.path).host_id

    @property
    def has_supervisor(self) -> bool:
        """Whether the supervisor that this harness started last is running."""
        return self._running is not None and self._running[0].poll() is None

    def start(self, *options: str) -> None:
        """Run ``up``, after any earlier supervisor has exited, and wait until the host serves.

        Raises:
            StartError: The host failed to start. The message gives the reason.
        """
        process, lifeline = self.begin_start(*options)
        lifeline.settimeout(START_TIMEOUT_S)
        try:
            # The supervisor writes a line once all nodes serve. EOF means that it has exited.
            if not lifeline.recv(1):
                raise StartError(f"host {self.name}: {last_error_line(process)}")
        except TimeoutError as exc:
            raise StartError(f"host {self.name} did not start serving within {START_TIMEOUT_S} s") from exc

    def begin_start(self, *options: str) -> tuple[subprocess.Popen[str], socket.socket]:
        """Run ``up`` without waiting for it, and return the supervisor and its lifeline."""
        self.close()
        lifeline, child_end = socket.socketpair()
        with child_end:
            descriptor = child_end.fileno()
            process = self.start_command("up", *options, "--lifeline", str(descriptor), pass_fds=[descriptor])
        self._running = process, lifeline
        return self._running

    def close(self) -> None:
        """Stop the supervisor if it is running, and wait until it has exited."""
        if self._running is not None:
            process, lifeline = self._running
            self._running = None
            lifeline.close()
            process.wait()

    def start_command(self, *args: str, pass_fds: Sequence[int] = ()) -> subprocess.Popen[str]:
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

    def run_command(self, *args: str, timeout_s: float | None = COMMAND_TIMEOUT_S) -> str:
        """Run a pycluster command. Return its error, or an empty string on success.

        Raises:
            SupervisorError: The command crashed or hung, which must not be mistaken for a refusal.
        """
        process, name = self.start_command(*args), f"`{' '.join(args)}`"
        try:
            errors = process.communicate(timeout=timeout_s)[1]
        except subprocess.TimeoutExpired as exc:
            raise SupervisorError(f"{name} did not finish within {timeout_s} s") from exc
        finally:
            process.kill()
            process.wait()
        error = errors.strip().rpartition("\n")[2]
        if process.returncode and not error.startswith("pycluster: "):
            raise SupervisorError(f"{name} crashed with status {process.returncode}: {error}")
        return f"{name} failed: {error.removeprefix('pycluster: ')}" if process.returncode else ""

    def health_problems(self, *, replicas: int = 0) -> str:
        """Describe the unhealthy nodes, or the shards with fewer in-sync ``replicas``; empty if none."""
        try:
            nodes = control.request_report(self.directory.control_socket).nodes
        except SupervisorError as exc:
            return f"host {self.name}: {exc}"
        return describe_unhealthy(nodes, lambda node: f"{self.name}:{node.port}") or ", ".join(
            f"a replica of slots {shard.display_name} is not in sync"
            for shard in self.cluster_map.shards
            if len(shard.in_sync_set) < replicas
        )

    def _module_args(self, command: str) -> list[str]:
        return ["pycluster.supervisor", command, "--dir", str(self.directory.path)]


def load_persistent_state(directory: Path) -> PersistentState:
    """Load the persistent state of a host's bus. Raises `FileNotFoundError` before the host's first start."""
    return load(directory / STATE_FILE_NAME)[1]


def describe_unhealthy(nodes: Iterable[NodeReport], name: Callable[[NodeReport], str]) -> str:
    """Describe the nodes that are not serving or not replicating, or return an empty string."""
    return ", ".join(
        f"{name(node)} is {node.state}{f', link {node.link}' if node.link else ''}"
        for node in nodes
        if node.state != SERVING or (node.role == "replica" and node.link != "up")
    )
