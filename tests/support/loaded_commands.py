"""The command line without the time that Python takes to load it, which is most of a short command's."""

import multiprocessing
import os
import resource
import signal
import subprocess
import tempfile
import threading
from collections.abc import Mapping, Sequence
from multiprocessing.connection import wait
from pathlib import Path

from pycluster.chaos.namespaces import enter_network
from pycluster.supervisor.cli import COMMANDS, main

# One process has loaded all commands, with what `up` and `node` load later, and is forked for each.
LATER = (
    "pycluster.supervisor.supervision.run",
    "pycluster.supervisor.supervision.display",
    "pycluster.node.standalone",
)
_loaded = multiprocessing.get_context("forkserver")
_loaded.set_forkserver_preload([*(module for module, _ in COMMANDS.values()), *LATER])
# The status of a process can be read once, and whoever starts another one reads it as well.
_lock = threading.Lock()


class LoadedCommand:
    """A command in a process of its own, with what tests use of :class:`subprocess.Popen`.

    Args:
        words: Those behind ``pycluster``.
        outputs: The files for its standard output and standard error, which may be the same.
        cwd: Where it runs.
        network: The file of its network namespace; without one, it is this thread's.
    """

    def __init__(
        self, words: Sequence[str], outputs: tuple[Path, Path], *, cwd: Path, network: Path | None = None
    ) -> None:
        self.args = ["pycluster", *words]
        for output in outputs:
            output.touch()
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        network = network or Path(f"/proc/{os.getpid()}/task/{threading.get_native_id()}/ns/net")
        place = (dict(os.environ), limits, cwd.absolute(), [output.absolute() for output in outputs], network)
        # Otherwise the end of the tests would wait for one that a test has left.
        self._process = _loaded.Process(target=_run, args=(list(words), *place), daemon=True)
        with _lock:
            self._process.start()
        assert self._process.pid is not None
        self.pid = self._process.pid

    def poll(self) -> int | None:
        """How it has ended, as a status or a negative signal; None if it still runs."""
        with _lock:
            return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        """How it has ended; raises TimeoutExpired if that takes longer."""
        while (status := self.poll()) is None:
            if not wait([self._process.sentinel], timeout):
                assert timeout is not None
                raise subprocess.TimeoutExpired(self.args, timeout)
        return status

    def send_signal(self, number: int) -> None:
        """Send it a signal, unless it has ended."""
        if self.poll() is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        """Ask it to end."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """End it at once."""
        self.send_signal(signal.SIGKILL)


def run_command(
    words: Sequence[str], *, timeout_s: float, network: Path | None = None
) -> subprocess.CompletedProcess[str]:
    """As ``subprocess.run(["pycluster", *words], ...)``, with what it has printed.

    Raises:
        TimeoutExpired: it took longer, and was killed.
    """
    with tempfile.TemporaryDirectory() as folder:
        outputs = Path(folder) / "stdout", Path(folder) / "stderr"
        command = LoadedCommand(words, outputs, cwd=Path.cwd(), network=network)
        try:
            status = command.wait(timeout_s)
        finally:
            command.kill()
        return subprocess.CompletedProcess(command.args, status, *(output.read_text() for output in outputs))


def _run(
    words: Sequence[str],
    environment: Mapping[str, str],
    descriptor_limits: tuple[int, int],
    cwd: Path,
    outputs: Sequence[Path],
    network: Path,
) -> None:
    """Be the command."""
    # To enter the one where it is already would take rights as well.
    if not network.samefile("/proc/self/ns/net"):
        with network.open() as namespace:
            enter_network(namespace.fileno())
    os.environ.clear()
    os.environ.update(environment)
    resource.setrlimit(resource.RLIMIT_NOFILE, descriptor_limits)
    os.chdir(cwd)
    for descriptor, output in enumerate(outputs, 1):
        opened = os.open(output, os.O_WRONLY | os.O_CREAT | os.O_APPEND)
        os.dup2(opened, descriptor)
        os.close(opened)
    main(words)
