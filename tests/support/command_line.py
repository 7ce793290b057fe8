"""The command line, run as a user runs it."""

import json
import signal
import subprocess
import sys
from pathlib import Path
from typing import Any

import attrs
from support.loaded_commands import run_command

from pycluster.runtime.processes import ProcessIdentity
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.processes.process import wait_for_exit

# More than any command takes that goes wrong by itself.
COMMAND_TIMEOUT_S = 150


@attrs.frozen
class CommandLine:
    """The command line as a user has it, on one cluster directory.

    ``enter`` are words that bring a command to where it is to run.
    """

    path: Path
    enter: tuple[str, ...] = ()

    def run(self, *words: str, timeout_s: int = COMMAND_TIMEOUT_S) -> subprocess.CompletedProcess[str]:
        """Run ``pycluster COMMAND --dir PATH ...`` and wait for its end."""
        command = [words[0], "--dir", str(self.path), *words[1:]]
        match self.enter:
            case ():
                return run_command(command, timeout_s=timeout_s)
            case ("nsenter", option) if option.startswith("--net="):
                return run_command(command, timeout_s=timeout_s, network=Path(option.removeprefix("--net=")))
        return subprocess.run(
            [*self.enter, *pycluster(), *command],
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )

    def succeed(self, *words: str, timeout_s: int = COMMAND_TIMEOUT_S) -> str:
        """The same, for a command that has to work; returns what it printed."""
        done = self.run(*words, timeout_s=timeout_s)
        assert done.returncode == 0, done.stderr + done.stdout
        return done.stdout

    def status(self) -> dict[str, Any]:
        """What ``status --json`` prints, whether all is well or not."""
        fields: dict[str, Any] = json.loads(self.run("status", "--json").stdout)
        return fields

    def pids(self) -> dict[str, int]:
        """The pid of every node, by name."""
        return {node["name"]: node["pid"] for node in self.status()["nodes"]}

    @property
    def directory(self) -> ClusterDirectory:
        """The cluster's directory."""
        return ClusterDirectory(self.path)

    @property
    def config(self) -> ClusterConfig:
        """What the cluster was made as."""
        config = self.directory.load()
        assert config is not None
        return config

    def kill_supervisor(self) -> None:
        """End the supervisor as a crash would, and nobody else."""
        supervisor = self.supervisor
        assert supervisor.send_signal(signal.SIGKILL)
        assert wait_for_exit([supervisor], timeout_ms=1_000 * COMMAND_TIMEOUT_S) == []

    @property
    def supervisor(self) -> ProcessIdentity:
        """The living supervisor."""
        identity = adoption.running_supervisor(self.directory)
        assert identity is not None
        return identity


def pycluster() -> list[str]:
    """The words that start the command line of the environment that runs the tests."""
    return [sys.executable, "-m", "pycluster.supervisor"]
