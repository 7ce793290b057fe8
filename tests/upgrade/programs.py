"""Runs the CLI of another build, and detects which build a cluster's nodes are running."""

import subprocess
import sys
from pathlib import Path

import attrs
from support.command_line import COMMAND_TIMEOUT_S, CommandLine

from pycluster.supervisor.directory import adoption


@attrs.frozen
class VenvCommandLine(CommandLine):
    """A `CommandLine` that runs the pycluster of a given virtual environment."""

    environment: Path = Path(sys.prefix)

    def run(self, *args: str, timeout_s: int = COMMAND_TIMEOUT_S) -> subprocess.CompletedProcess[str]:
        """Run a command like `CommandLine.run`, but with the interpreter of `environment`."""
        program = (
            *self.command_prefix,
            str(self.environment / "bin" / "python"),
            "-m",
            "pycluster.supervisor",
        )
        command = [*program, args[0], "--dir", str(self.path), *args[1:]]
        return subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)


def builds_of_nodes(line: CommandLine) -> set[Path]:
    """Return the checkouts from which the running nodes loaded their engines."""
    nodes = adoption.running_nodes(line.directory, line.config).values()
    maps = (Path(f"/proc/{node.identity.pid}/maps").read_text().splitlines() for node in nodes)
    engines = {fields[-1] for lines in maps for line in lines if (fields := line.split())[-1].endswith(".so")}
    return {Path(path).parents[1] for path in engines if "_engine" in Path(path).name}
