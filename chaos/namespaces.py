"""Simulated machines: network namespaces connected by a bridge.

The namespaces are anonymous, so they disappear once this process and the processes started in them have
exited, even after a crash.
"""

import ctypes
import math
import os
import queue
import subprocess
import threading
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, suppress
from pathlib import Path
from typing import Self

import attrs
import psutil

from pycluster.chaos.boot import boot
from pycluster.chaos.signals import stop_processes
from pycluster.chaos.slow_link import NICENESS, SlowLink, link_process
from pycluster.runtime.lifecycle.processes import ProcessIdentity

SUBNET = "10.77.0"
CLONE_NEWNET, CLONE_NEWNS = 0x40000000, 0x20000
MS_REC, MS_PRIVATE = 0x4000, 0x40000
BLACKHOLE_MAC = "02:00:00:00:00:00"
"""A MAC address that no machine has, used to drop packets."""


@attrs.frozen
class Machine:
    """A simulated machine. ``namespace`` is this process's file descriptor for its network namespace."""

    address: str
    namespace: int
    current_boot: ExitStack = attrs.field(factory=ExitStack, eq=False, repr=False)

    @property
    def command_prefix(self) -> list[str]:
        """The command prefix that runs a command on this machine."""
        return ["nsenter", f"--net=/proc/{os.getpid()}/fd/{self.namespace}"]

    @property
    def hub_port(self) -> str:
        """The name of the hub's interface that leads to this machine."""
        return f"to{self.address.rpartition('.')[2]}"

    @contextmanager
    def in_namespace(self) -> Iterator[None]:
        """Move this thread into the namespace for the block. Sockets, threads and processes created there
        stay in it.
        """
        before = os.open(_OWN_NAMESPACE_PATH, os.O_RDONLY)
        try:
            enter_network(self.namespace)
            try:
                yield
            finally:
                enter_network(before)
        finally:
            os.close(before)

    def run[T](self, function: Callable[[], T]) -> T:
        """Call a function inside this machine's namespace."""
        with self.in_namespace():
            return function()

    def processes(self) -> list[ProcessIdentity]:
        """Return all processes in this machine's namespace, except the current process."""
        found = []
        for pid in psutil.pids():
            with suppress(OSError):
                # Check again afterwards, in case the pid has been reused.
                process = ProcessIdentity.from_pid(pid) if self._contains(pid) else None
                if process is not None and pid != os.getpid() and self._contains(pid):
                    found.append(process)
        return found

    def kill_all(self) -> None:
        """Kill all processes on this machine at once, simulating a power failure."""
        # Repeat, because a process may fork before it is killed.
        while processes := self.processes():
            stop_processes(*processes)

    def reboot(self, folder: Path) -> tuple[str, ...]:
        """Kill all processes, and boot with a new boot clock, new process IDs and an empty `/tmp`.

        Returns:
            The prefix that runs a command in the new boot, in ``folder``. It is valid until the next reboot.
        """
        self.kill_all()
        self.current_boot.close()
        return (*self.command_prefix, *self.current_boot.enter_context(boot(folder)))

    def _contains(self, pid: int) -> bool:
        return os.path.samestat(Path(f"/proc/{pid}/ns/net").stat(), os.fstat(self.namespace))


class Lan:
    """An isolated network of machines with the addresses 10.77.0.1, 10.77.0.2, and so on.

    The bridge is in the namespace of ``hub``.

    Raises:
        OSError: The namespaces could not be created, for example for lack of permission.
    """

    def __init__(self, count: int) -> None:
        self.machines: tuple[Machine, ...] = ()
        self._diverted_ports: dict[Machine, str] = {}
        is_linked = threading.Event()
        try:
            self.hub, hub_thread = _new_machine("", is_linked)
            run_ip_commands(self.hub, "link add lan type bridge", "link set lan up")
            for number in range(1, count + 1):
                machine, _thread = _new_machine(f"{SUBNET}.{number}", is_linked)
                self.machines += (machine,)
                run_ip_commands(
                    machine,
                    "link set lo up",
                    f"link add eth0 type veth peer name to{number} netns {hub_thread}",
                    f"address add {machine.address}/24 dev eth0",
                    "link set eth0 up",
                )
                run_ip_commands(self.hub, f"link set to{number} master lan up")
        except BaseException:
            self.close()
            raise
        finally:
            is_linked.set()

    def close(self) -> None:
        """Close the namespace descriptors. Each namespace disappears when its last process exits."""
        for machine in (*self.machines, *([self.hub] if hasattr(self, "hub") else ())):
            machine.current_boot.close()
            os.close(machine.namespace)
        self.machines = ()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *exc_info: object) -> None:
        self.close()

    @contextmanager
    def drop_packets(self, sources: Iterable[Machine], targets: Iterable[Machine]) -> Iterator[None]:
        """Drop all packets from ``sources`` to ``targets``. The opposite direction keeps working."""
        routes = [(source, [each for each in targets if each != source]) for source in sources]
        for source, others in routes:
            # The source keeps sending, but to a MAC address that no machine has.
            blackhole = f"lladdr {BLACKHOLE_MAC} nud permanent dev eth0"
            run_ip_commands(source, *(f"neighbour replace {each.address} {blackhole}" for each in others))
        try:
            yield
        finally:
            for source, others in routes:
                run_ip_commands(source, *(f"neighbour del {each.address} dev eth0" for each in others))

    def drop_tcp_except_ports(
        self, sources: Iterable[Machine], targets: Sequence[Machine], port: int
    ) -> AbstractContextManager[None]:
        """Drop the TCP segments from ``sources`` to ``targets``, except those from or to ``port``."""
        rules = [
            f"to {target.address} ipproto tcp {selector}"
            for target in targets
            for selector in (
                f"priority 1 sport {port} lookup main",
                f"priority 1 dport {port} lookup main",
                "priority 2 blackhole",
            )
        ]
        return routing_rules(sources, *rules)

    @contextmanager
    def partition(self, side: Sequence[Machine], other_side: Sequence[Machine]) -> Iterator[None]:
        """Drop all packets between two groups of machines."""
        with self.drop_packets(side, other_side), self.drop_packets(other_side, side):
            yield

    def isolate(self, machine: Machine) -> AbstractContextManager[None]:
        """Drop all packets to and from ``machine``."""
        return self.partition([machine], [each for each in self.machines if each != machine])

    def outbound_dropped(self, machine: Machine) -> AbstractContextManager[None]:
        """Drop all packets from ``machine``. It can still receive."""
        return self.drop_packets([machine], self.machines)

    def inbound_dropped(self, machine: Machine) -> AbstractContextManager[None]:
        """Drop all packets to ``machine``. It can still send."""
        return self.drop_packets([each for each in self.machines if each != machine], [machine])

    def blackout(self, machine: Machine, seconds: float) -> None:
        """Drop all packets to and from ``machine`` for ``seconds``, and return afterwards.

        Unlike a sleep within `isolate`, this keeps to the duration when the CPUs are busy.
        """
        link = f"ip link set {self._diverted_ports.get(machine, machine.hub_port)}"
        script = f"{link} nomaster; sleep {seconds:f}; {link} master lan"
        with self.hub.in_namespace():
            subprocess.run(["nice", f"-n{NICENESS}", "sh", "-ec", script], capture_output=True, check=True)

    def degraded(self, *, round_trip_ms: float = 0.0, loss: float = 0.0) -> AbstractContextManager[None]:
        """Give every pair of machines a round-trip time, and drop the share ``loss`` in each direction.

        Blackouts and partitions work during the block, but further delays do not.
        """
        # A packet crosses the links of both its source and its target.
        delay_ms, link_loss = round_trip_ms / 4, 1 - math.sqrt(1 - loss)
        return self._diverted(self.machines, lambda pairs: link_process(pairs, delay_ms, link_loss))

    def packets_delayed(self, machine: Machine, delay_ms: int) -> AbstractContextManager[None]:
        """Delay all packets to and from ``machine`` by ``delay_ms``."""
        return self._diverted([machine], lambda pairs: closing(SlowLink(*pairs[0], delay_ms)))

    @contextmanager
    def _diverted(
        self,
        machines: Sequence[Machine],
        connect: Callable[[list[tuple[str, str]]], AbstractContextManager[object]],
    ) -> Iterator[None]:
        """Route the machines' frames through ``connect``, which links pairs of the hub's interfaces."""
        ports = [each.hub_port for each in machines]

        def configure(*commands: str) -> None:
            run_ip_commands(self.hub, *(each.format(port) for port in ports for each in commands))

        with ExitStack() as stack:
            configure("link add {0}-near up type veth peer name {0}-far", "link set {0}-far up")
            stack.callback(configure, "link del {0}-near")
            with self.hub.in_namespace():
                stack.enter_context(connect([(port, f"{port}-near") for port in ports]))
            configure("link set {0} nomaster", "link set {0}-far master lan")
            stack.callback(configure, "link set {0}-far nomaster", "link set {0} master lan")
            for machine in machines:
                self._diverted_ports[machine] = f"{machine.hub_port}-far"
                stack.callback(self._diverted_ports.pop, machine)
            yield


@contextmanager
def routing_rules(sources: Iterable[Machine], *rules: str) -> Iterator[None]:
    """Apply ``ip rule`` entries to the packets from ``sources`` during the block."""
    with ExitStack() as stack:
        for source in sources:
            run_ip_commands(source, *(f"rule add {rule}" for rule in rules))
            stack.callback(run_ip_commands, source, *(f"rule del {rule}" for rule in reversed(rules)))
        yield


def run_ip_commands(machine: Machine, *commands: str) -> None:
    """Run a batch of ``ip`` commands on a machine. Raises `OSError` if one fails."""
    argv, lines = ["ip", "-batch", "-"], "\n".join(commands)
    with machine.in_namespace():
        completed = subprocess.run(argv, input=lines, capture_output=True, text=True, check=False)
    if completed.returncode:
        raise OSError(f"ip {lines!r}: {completed.stderr.strip()}")


def enter_network(namespace: int) -> None:
    """Move this thread into the network namespace with the given descriptor. Raises `OSError` on failure."""
    _check_errno(_libc.setns(namespace, CLONE_NEWNET))


def unshare_mounts() -> None:
    """Move this thread into a new mount namespace, whose mounts do not propagate. Raises `OSError`."""
    _check_errno(_libc.unshare(CLONE_NEWNS))
    _check_errno(_libc.mount(None, b"/", None, ctypes.c_ulong(MS_REC | MS_PRIVATE), None))


_OWN_NAMESPACE_PATH = "/proc/thread-self/ns/net"
_libc = ctypes.CDLL(None, use_errno=True)


def _new_machine(address: str, is_linked: threading.Event) -> tuple[Machine, int]:
    """Create a machine without network links.

    Also return the id of a thread that stays in its namespace until ``is_linked`` is set.
    """
    results: queue.SimpleQueue[tuple[int, int] | OSError] = queue.SimpleQueue()

    def hold_namespace() -> None:
        try:
            _check_errno(_libc.unshare(CLONE_NEWNET))
            namespace = os.open(_OWN_NAMESPACE_PATH, os.O_RDONLY)
        except OSError as exc:
            results.put(exc)
            return
        results.put((namespace, threading.get_native_id()))
        is_linked.wait()

    threading.Thread(target=hold_namespace, daemon=True).start()
    result = results.get()
    if isinstance(result, OSError):
        raise result
    return Machine(address, result[0]), result[1]


def _check_errno(result: int) -> None:
    if result:
        error = ctypes.get_errno()
        raise OSError(error, os.strerror(error))
