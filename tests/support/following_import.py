"""Runs `pycluster import --follow` in the background."""

import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from support.command_line import COMMAND_TIMEOUT_S
from support.forked_commands import ForkedCommand
from support.waiting import wait_until

from pycluster.supervisor.testing.local_cluster import LocalCluster


@contextmanager
def following_import(source: str, cluster: LocalCluster, output: Path) -> Iterator[None]:
    """Run `import --follow` during the block. Then cut over with SIGINT, and assert that it succeeds."""
    host, port = cluster.address
    args = ["import", source, "--to", f"{host}:{port}", "--follow"]
    command = ForkedCommand(args, (output, output), cwd=output.parent)
    try:
        wait_until(lambda: "replicating from the source" in output.read_text(), "the initial copy")
        yield
        command.send_signal(signal.SIGINT)
        assert command.wait(COMMAND_TIMEOUT_S) == 0, output.read_text()
    finally:
        command.kill()
