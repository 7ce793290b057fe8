"""A network of three zones. Each zone is a bridge, and each pair of zones has a link with a delay."""

from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from itertools import combinations
from pathlib import Path

from pycluster.bench.errors import BenchError
from pycluster.bench.scale.priority import LINK_PRIORITY, set_priority
from pycluster.chaos.namespaces import Lan, Machine, run_ip_commands
from pycluster.chaos.slow_link import link_process

ZONES = ("a", "b", "c")
DELAY_MS = 1
"""The delay between two zones, in each direction."""


class ZonedNetwork:
    """Machines for the hosts, assigned to the zones in turn, and one machine for clients in each zone."""

    def __init__(self, lan: Lan) -> None:
        self._lan = lan
        self.clients = dict(zip(ZONES, lan.machines[-len(ZONES) :], strict=True))
        self.machines = lan.machines[: -len(ZONES)]
        self.zones = {machine: ZONES[index % len(ZONES)] for index, machine in enumerate(self.machines)}
        self.zones.update({machine: zone for zone, machine in self.clients.items()})

    @contextmanager
    def cut_off(self, zone: str) -> Iterator[None]:
        """Drop all packets between a zone and the other zones."""
        ports = [_uplink(zone, other) for other in ZONES if other != zone]
        run_ip_commands(self._lan.hub, *(f"link set {port} nomaster" for port in ports))
        try:
            yield
        finally:
            run_ip_commands(self._lan.hub, *(line for port in ports for line in _attach(port, zone)))


@contextmanager
def zoned_network(hosts_count: int) -> Iterator[ZonedNetwork]:
    """Create the network. Raises `BenchError` if this process may not create network namespaces."""
    with ExitStack() as stack:
        try:
            lan = stack.enter_context(Lan(hosts_count + len(ZONES)))
        except OSError as exc:
            raise BenchError(f"network namespaces require root and the `ip` command: {exc}") from exc
        network = ZonedNetwork(lan)
        run_ip_commands(
            lan.hub,
            *(f"link add name zone-{zone} up type bridge" for zone in ZONES),
            *(f"link set {each.hub_port} master zone-{zone}" for each, zone in network.zones.items()),
        )
        for first, second in combinations(ZONES, 2):
            stack.enter_context(_link_zones(lan.hub, first, second))
        yield network


def traffic_bytes(machine: Machine) -> tuple[int, int]:
    """Return the bytes that a machine has received and sent on all interfaces, including loopback."""
    lines = machine.run(Path("/proc/thread-self/net/dev").read_text).splitlines()[2:]
    counters = [line.partition(":")[2].split() for line in lines]
    return sum(int(each[0]) for each in counters), sum(int(each[8]) for each in counters)


@contextmanager
def _link_zones(hub: Machine, first: str, second: str) -> Iterator[None]:
    ends = []
    for zone, other in ((first, second), (second, first)):
        port = _uplink(zone, other)
        ends.append(end := f"{port}-end")
        run_ip_commands(
            hub,
            f"link add name {port} up type veth peer name {end}",
            f"link set {end} up",
            *_attach(port, zone),
        )
    with ExitStack() as stack:
        with hub.in_namespace():
            pid = stack.enter_context(link_process([(ends[0], ends[1])], DELAY_MS))
        set_priority(pid, LINK_PRIORITY)
        yield


def _uplink(zone: str, other: str) -> str:
    return f"{zone}-to-{other}"


def _attach(port: str, zone: str) -> tuple[str, str]:
    # A bridge forwards nothing between isolated ports, so the triangle of links is not a loop.
    return f"link set {port} master zone-{zone}", f"link set {port} type bridge_slave isolated on"
