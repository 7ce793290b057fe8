"""Runs CLI commands from a fork server to avoid the import time, which dominates short commands."""

import ctypes
import gc
import multiprocessing
import os
import resource
import signal
import socket
import subprocess
import sys
import tempfile
import threading
from collections.abc import Mapping, Sequence
from multiprocessing.connection import wait
from pathlib import Path

from support.preloaded_fork_server import use_preloaded_fork_server
from support.tiers import RUN_ALL

from pycluster.chaos.namespaces import enter_network
from pycluster.cli.main import COMMANDS, main
from pycluster.supervisor.nursery import PRELOADED_MODULES

# The fork server preloads all command modules, and these modules that commands import lazily or that
# a cluster's own fork server preloads.
LAZY_IMPORTS = (
    "pycluster.supervisor.runner.run",
    "pycluster.supervisor.runner.display",
    "pycluster.node.standalone.main",
    "pycluster.cli.shell.session",
    "pycluster.supervisor.changes.commit",
    "pycluster.supervisor.changes.checks.plan_impact",
    "pycluster.transfer.backup.restore_run",
    "pycluster.transfer.backup.writer",
    "pycluster.transfer.run",
    "opentelemetry.metrics",
    "opentelemetry.trace",
    "pycluster.supervisor.nursery",
    *PRELOADED_MODULES,
)
LIFELINE = "<lifeline>"
"""The argument that stands for the descriptor number of a command's `lifeline`."""
_fork_server = multiprocessing.get_context("forkserver")
_fork_server.set_forkserver_preload([*(module for module, _ in COMMANDS.values()), *LAZY_IMPORTS])
# A process's exit status can be read only once, and starting another process also polls for it.
_lock = threading.Lock()


class ForkedCommand:
    """A command in a forked process. Provides the subset of `subprocess.Popen` that the tests use.

    Args:
        args: The arguments after `pycluster`.
        outputs: The files for standard output and standard error, which may be the same.
        cwd: The working directory.
        network: The network namespace file. Defaults to the namespace of the calling thread.
        stdin: The file or terminal for standard input.
        environment: The environment variables. Defaults to those of this process.
        lifeline: A socket that the command inherits.
        boot_pid: The first process of a rebooted machine. A command in that boot receives no signals.
    """

    def __init__(
        self,
        args: Sequence[str],
        outputs: tuple[Path, Path],
        *,
        cwd: Path,
        network: Path | None = None,
        stdin: Path = Path(os.devnull),
        environment: Mapping[str, str] = os.environ,
        lifeline: socket.socket | None = None,
        boot_pid: int | None = None,
    ) -> None:
        self.args = ["pycluster", *args]
        for output in outputs:
            if not output.exists():
                output.touch()
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        network = network or Path(f"/proc/{os.getpid()}/task/{threading.get_native_id()}/ns/net")
        context = (
            dict(environment),
            limits,
            cwd.absolute(),
            [path.absolute() for path in (stdin, *outputs)],
            network,
            os.getpid(),
            lifeline,
            boot_pid,
        )
        # Without `daemon=True`, the test run would wait at exit for commands that a test left running.
        self._process = _fork_server.Process(target=_run, args=(list(args), *context), daemon=True)
        with _lock:
            self._process.start()
        assert self._process.pid is not None
        self.pid = self._process.pid

    def poll(self) -> int | None:
        """Return the exit status, the negated signal number, or None if the command is still running."""
        with _lock:
            return self._process.exitcode

    def wait(self, timeout: float | None = None) -> int:
        """Wait for the command and return its exit status. Raises `TimeoutExpired` on timeout."""
        while (status := self.poll()) is None:
            if not wait([self._process.sentinel], timeout):
                assert timeout is not None
                raise subprocess.TimeoutExpired(self.args, timeout)
        return status

    def send_signal(self, signal_number: int) -> None:
        """Send a signal, unless the command has exited."""
        if self.poll() is None:
            os.kill(self.pid, signal_number)

    def terminate(self) -> None:
        """Send SIGTERM."""
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        """Send SIGKILL."""
        self.send_signal(signal.SIGKILL)


def run_command(
    args: Sequence[str],
    *,
    timeout_s: float,
    network: Path | None = None,
    cwd: Path = Path(),
    stdin: str = "",
    boot_pid: int | None = None,
) -> subprocess.CompletedProcess[str]:
    """Run a command and capture its output, like `subprocess.run(["pycluster", *args], ...)`.

    Raises:
        TimeoutExpired: The command timed out and was killed.
    """
    with tempfile.TemporaryDirectory() as folder:
        outputs = Path(folder) / "stdout", Path(folder) / "stderr"
        source = Path(folder) / "stdin"
        source.write_text(stdin)
        command = ForkedCommand(args, outputs, cwd=cwd, network=network, stdin=source, boot_pid=boot_pid)
        try:
            status = command.wait(timeout_s)
        finally:
            command.kill()
        return subprocess.CompletedProcess(command.args, status, *(output.read_text() for output in outputs))


def _run(
    args: Sequence[str],
    environment: Mapping[str, str],
    descriptor_limits: tuple[int, int],
    cwd: Path,
    streams: Sequence[Path],
    network: Path,
    test_pid: int,
    lifeline: socket.socket | None,
    boot_pid: int | None,
) -> None:
    """Run the command in the forked child."""
    # A GC pass over the preloaded modules would copy most of their pages.
    gc.freeze()
    # Even entering the current namespace would require privileges.
    if not network.samefile("/proc/self/ns/net"):
        with network.open() as namespace:
            enter_network(namespace.fileno())
    # A private disk moves the test process into a new mount namespace, but not a running fork server.
    if not Path(f"/proc/{test_pid}/ns/mnt").samefile("/proc/self/ns/mnt"):
        _enter_namespace(test_pid, "mnt")
    os.environ.clear()
    os.environ.update(environment)
    resource.setrlimit(resource.RLIMIT_NOFILE, descriptor_limits)
    os.chdir(cwd)
    for descriptor, path in enumerate(streams):
        opened = os.open(
            path, os.O_NOCTTY | (os.O_WRONLY | os.O_CREAT | os.O_APPEND if descriptor else os.O_RDONLY)
        )
        os.dup2(opened, descriptor)
        os.close(opened)
    if boot_pid is not None:
        _enter_boot(boot_pid)
        os.chdir(cwd)
    # `multiprocessing` has replaced this stream with /dev/null.
    sys.stdin = os.fdopen(0, closefd=False)
    # Linux divides CPU time equally between sessions (autogroup), and each process of a cluster has its own.
    # In the session of the test run, all commands would share one part with the workers and the compilers,
    # and could stall for seconds.
    os.setsid()
    if lifeline is not None:
        number = str(lifeline.detach())
        args = [number if arg == LIFELINE else arg for arg in args]
    if not RUN_ALL:
        use_preloaded_fork_server()
    main(args)


def _enter_boot(pid: int) -> None:
    """Continue as a child in the namespaces of `pid`, like `nsenter`. The parent exits with its status."""
    # The mount namespace is last, because it replaces /proc.
    for kind in ("pid", "time", "mnt"):
        _enter_namespace(pid, kind)
    if child := os.fork():
        os._exit(os.waitstatus_to_exitcode(os.waitpid(child, 0)[1]))


def _enter_namespace(pid: int, kind: str) -> None:
    with Path(f"/proc/{pid}/ns/{kind}").open() as namespace:
        if ctypes.CDLL(None, use_errno=True).setns(namespace.fileno(), 0):
            raise OSError(ctypes.get_errno(), f"cannot enter the {kind} namespace of process {pid}")
