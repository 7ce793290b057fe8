"""Runs the pycluster CLI as a user would.

A command is forked from a process that has imported its modules. Start a new interpreter only to test startup
or exit. With `--all`, the fork server and `LocalCluster` also use new interpreters.
"""

import json
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path
from typing import Any, Self

import attrs
from support.forked_commands import run_command
from support.processes import kill_process, live_process
from support.waiting import attempts_until_timeout, wait_until

from pycluster.chaos.boot import record_holder
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.report.report import SILENT

# Longer than any command's own timeout.
COMMAND_TIMEOUT_S = 150
_NAMESPACES_PREFIX = re.compile(
    r"(?:nsenter --net=(\S+))? ?(?:nsenter --target=(\d+) --pid --time --mount env --chdir=(\S+))?"
)


@attrs.frozen
class CommandLine:
    """The CLI, bound to one cluster directory.

    `command_prefix` is a command prefix, such as `nsenter`, that sets up the environment in which commands
    run. As a context manager, it stops the cluster on exit.
    """

    path: Path
    command_prefix: tuple[str, ...] = ()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        if self.directory.config_file.exists():
            self.run("down")

    def run(self, *args: str, timeout_s: int = COMMAND_TIMEOUT_S) -> subprocess.CompletedProcess[str]:
        """Run `pycluster COMMAND --dir PATH ...` and wait for it to exit."""
        command = [args[0], "--dir", str(self.path), *args[1:]]
        if (options := self._fork_options()) is not None:
            return run_command(command, timeout_s=timeout_s, **options)
        return subprocess.run(
            [*self.command_prefix, *pycluster(), *command],
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )

    def _fork_options(self) -> dict[str, Any] | None:
        """Return the arguments with which `run_command` replaces `command_prefix`, or None if it cannot."""
        if (match := _NAMESPACES_PREFIX.fullmatch(" ".join(self.command_prefix))) is None:
            return None
        network, pid, folder = match.groups()
        return {"network": network and Path(network), "boot_pid": pid and int(pid), "cwd": Path(folder or "")}

    def succeed(self, *args: str, timeout_s: int = COMMAND_TIMEOUT_S) -> str:
        """Run a command, assert that it succeeds, and return its standard output."""
        result = self.run(*args, timeout_s=timeout_s)
        assert result.returncode == 0, result.stderr + result.stdout
        return result.stdout

    def shell(self, line: str, *, stdin: str = "", status: int = 0) -> str:
        """Run a shell line in the parent of the cluster directory, and assert its exit status.

        Return its standard output, followed by its standard error. No `--dir` is added.
        """
        program, *args = shlex.split(line, comments=True)
        options, unquoted = self._fork_options(), re.sub(r"'[^'\"]*'", "", line)
        if program == "pycluster" and options and not re.search(r"[|&;<>$\n]", unquoted):
            options["cwd"] = self.path.parent
            result = run_command(args, timeout_s=COMMAND_TIMEOUT_S, stdin=stdin, **options)
        else:
            result = subprocess.run(
                [*self.command_prefix, "bash", "-eo", "pipefail", "-c", line],
                cwd=self.path.parent,
                env={**os.environ, "PATH": f"{Path(sys.executable).parent}:{os.environ['PATH']}"},
                input=stdin,
                capture_output=True,
                text=True,
                timeout=COMMAND_TIMEOUT_S,
                check=False,
            )
        output = result.stdout + result.stderr
        assert result.returncode == status, f"`{line}` exited with status {result.returncode}:\n{output}"
        return output

    def status(self) -> dict[str, Any]:
        """Return the parsed output of `status --json`, even if the cluster is unhealthy."""
        fields: dict[str, Any] = json.loads(self.run("status", "--json").stdout)
        return fields

    def complete_status(self) -> dict[str, Any]:
        """Return the first `status` in which no node has missed the short timeout of its probe."""
        for _ in attempts_until_timeout("a reply from every node"):
            fields = self.status()
            if all(node["state"] != SILENT for node in fields["nodes"]):
                break
        return fields

    def wait_until_healthy(self, description: str = "a healthy cluster") -> None:
        """Wait until `status` succeeds."""
        wait_until(lambda: self.run("status").returncode == 0, description)

    def pids(self) -> dict[str, int]:
        """Return the pid of every node, by name."""
        return {node["name"]: node["pid"] for node in self.status()["nodes"]}

    @property
    def directory(self) -> ClusterDirectory:
        """The cluster's directory."""
        return ClusterDirectory(self.path)

    @property
    def config(self) -> ClusterConfig:
        """The cluster's stored configuration."""
        config = self.directory.load_config()
        assert config is not None
        return config

    def kill_supervisor(self) -> None:
        """Kill the supervisor with SIGKILL and leave all other processes running."""
        kill_process(self.supervisor)

    @property
    def supervisor(self) -> ProcessIdentity:
        """The running supervisor process."""
        return live_process(record_holder(self.directory.supervisor_lock_path))

    @property
    def bus(self) -> ProcessIdentity:
        """The running bus process."""
        return live_process(record_holder(self.directory.bus_pid_file))

    @property
    def proxy(self) -> ProcessIdentity:
        """The running proxy process."""
        return live_process(record_holder(self.directory.proxy_pid_file))

    def node_process(self, index: int) -> ProcessIdentity:
        """Return the running process of the node at an index of `config.nodes`."""
        return live_process(record_holder(self.directory.node_record_file(self.config.nodes[index])))


def pycluster() -> list[str]:
    """Return the command that runs the CLI in the test environment."""
    return [sys.executable, "-m", "pycluster.supervisor"]
