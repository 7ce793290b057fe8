"""The service of the Compose file: `pycluster up` as PID 1, behind published ports.

Unlike in the image, it runs as root.
"""

import os
import signal
import subprocess
import sysconfig
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path

import psutil

from pycluster.chaos.local_host import START_TIMEOUT_S, LocalHost
from pycluster.chaos.namespaces import Lan, run_ip_commands
from pycluster.runtime.polling import poll
from pycluster.runtime.secret_settings import move_secrets_to_env
from pycluster.supervisor.errors import StartError, SupervisorError
from pycluster.supervisor.monitoring.connections import control

FIREWALL = "nft"
REDIS_PORT, CACHE_PORT = 6379, 6380
ENTRY_POINT = ("env", "--block-signal=TERM", "pycluster", "up", "--bind", "*")
COMMAND = (
    f"--nodes 6 --replicas 1 --cache 1gb --redis-port {REDIS_PORT} --cache-port {CACHE_PORT} "
    "--protected-mode no"
)
STOP_TIMEOUT_S = 60
PROCESS_INTERVAL_S = 0.005


class Container(LocalHost):
    """A container on the first machine of ``lan``, whose ports are published on the second machine.

    Args:
        lan: A network of two machines.
        volume: The working directory, which survives a stop.
        options: Further ``pycluster up`` options.
    """

    def __init__(self, lan: Lan, volume: Path, options: Sequence[str]) -> None:
        self.machine, self.outside = lan.machines
        super().__init__(volume / "pycluster-data", self.machine.address)
        self._volume, self._options, self._output = volume, options, volume / "output"

    def launch(self, *options: str) -> psutil.Process:
        """Run the entry point, and return PID 1 as soon as it exists. Raises `StartError`."""
        path = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])
        # The enclosing boot kills the container if this process crashes.
        prefix = (*self.machine.reboot(self._volume), "unshare", "--pid", "--fork", "--mount-proc")
        with self._output.open("wb") as output:
            self._runtime = subprocess.Popen(
                [*prefix, *ENTRY_POINT, *COMMAND.split(), *self._options, *options],
                env={**move_secrets_to_env({})[0], "PATH": path},
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )
        # Both nsenter and unshare fork.
        self._init = self._wait_for_child(self._wait_for_child(psutil.Process(self._runtime.pid)))
        # Commands run in the container, as with `docker exec`.
        self.command_prefix = ("nsenter", f"--target={self._init.pid}", "-n", "-p", "-m", "-T")
        return self._init

    def start(self, *options: str) -> None:
        """Run the entry point, and wait until the image's health check passes. Raises `StartError`."""
        self.launch(*options)
        for _ in self._while_starting(0.5):
            # The supervisor may not be listening yet.
            with suppress(SupervisorError):
                control.request_report(self.directory.control_socket)
                check = self.start_command("status")
                check.communicate()
                if not check.returncode:
                    return

    def stop(self) -> int | None:
        """Send SIGTERM to PID 1. Return its exit status, or None if it runs after `STOP_TIMEOUT_S`."""
        self._init.send_signal(signal.SIGTERM)
        try:
            return self._runtime.wait(STOP_TIMEOUT_S)
        except subprocess.TimeoutExpired:
            return None

    def _wait_for_child(self, parent: psutil.Process) -> psutil.Process:
        return next(child for _ in self._while_starting(PROCESS_INTERVAL_S) for child in parent.children())

    def _while_starting(self, interval_s: float) -> Iterator[None]:
        """Yield repeatedly. Raises `StartError` once the container has exited or its start has timed out."""
        for _ in poll(START_TIMEOUT_S, interval_s):
            if self._runtime.poll() is not None:
                break
            yield
        last_line = self._output.read_text(encoding="utf-8").strip().rpartition("\n")[2]
        raise StartError(f"the container did not start: {last_line}")


@contextmanager
def running_container(options: Sequence[str]) -> Iterator[Container]:
    """Run a container, and the block on the machine that publishes its ports. Raises `StartError`."""
    with Lan(2) as lan, tempfile.TemporaryDirectory(prefix="pycluster-") as volume:
        container = Container(lan, Path(volume), options)
        try:
            _publish_ports(container)
            container.start()
            with container.outside.in_namespace():
                yield container
        finally:
            container.machine.kill_all()


def _publish_ports(container: Container) -> None:
    """Forward the published ports. As on macOS and Windows, the container's own address is unreachable."""
    inside, outside = container.machine.address, container.outside.address
    run_ip_commands(container.machine, f"route add default via {outside}")
    rules = f"""
        add table ip published
        add chain ip published direct {{ type filter hook output priority -150; }}
        add rule ip published direct ip daddr {inside} drop
        add chain ip published ports {{ type nat hook output priority -100; }}
        add rule ip published ports ip daddr {outside} tcp dport {REDIS_PORT}-{CACHE_PORT} dnat to {inside}
    """
    argv = [*container.outside.command_prefix, FIREWALL, "--file", "-"]
    completed = subprocess.run(argv, input=rules, capture_output=True, text=True, check=False)
    if completed.returncode:
        raise StartError(f"cannot publish the container's ports: {completed.stderr.strip()}")
