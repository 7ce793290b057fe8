"""The command line of another build, and which build the nodes of a cluster run."""

import subprocess
import sys
from pathlib import Path

import attrs
from support.command_line import COMMAND_TIMEOUT_S, CommandLine

from pycluster.supervisor.directory import adoption


@attrs.frozen
class BuiltLine(CommandLine):
    """A command line whose program is that of a virtual environment."""

    environment: Path = Path(sys.prefix)

    def run(self, *words: str, timeout_s: int = COMMAND_TIMEOUT_S) -> subprocess.CompletedProcess[str]:
        """As :class:`CommandLine` does, in a program of its own."""
        program = (*self.enter, str(self.environment / "bin" / "python"), "-m", "pycluster.supervisor")
        command = [*program, words[0], "--dir", str(self.path), *words[1:]]
        return subprocess.run(command, capture_output=True, text=True, timeout=timeout_s, check=False)


def builds_of_nodes(line: CommandLine) -> set[Path]:
    """Where the engines come from that run: the folders of their checkouts."""
    nodes = adoption.running_nodes(line.directory, line.config).values()
    maps = (Path(f"/proc/{node.identity.pid}/maps").read_text().splitlines() for node in nodes)
    engines = {words[-1] for lines in maps for line in lines if (words := line.split())[-1].endswith(".so")}
    return {Path(path).parents[1] for path in engines if "_engine" in Path(path).name}
