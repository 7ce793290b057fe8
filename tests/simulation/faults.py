"""Random injection of faults and operator actions. Any kind can occur at any time; faults are undone after a
while.
"""

import random
from collections.abc import Callable, Iterable

from simulation.host_faults import HostFaults
from simulation.hosts import FAST_DISK_MS
from simulation.latency_faults import LatencyFaults
from simulation.node_faults import NodeFaults
from simulation.operator_actions import OperatorActions
from simulation.world import World

FAULT_KINDS = frozenset(
    name
    for source in (NodeFaults, HostFaults, LatencyFaults, OperatorActions)
    for name in vars(source)
    if not name.startswith("_")
)
"""The fault names that `--only` accepts."""
LATENCY_FAULTS = tuple(name for name in vars(LatencyFaults) if not name.startswith("_"))
"""The faults that occur only if `--only` names them. They last long, and would crowd out the other faults."""


class FaultInjector:
    """Injects faults into a world and undoes them. If `only` is not empty, it restricts the fault kinds."""

    def __init__(self, world: World, only: tuple[str, ...] = ()) -> None:
        self.world = world
        self._nodes, hosts, operator = NodeFaults(world), HostFaults(world), OperatorActions(world)
        self._latency = LatencyFaults(world)
        self._kinds: list[Callable[[random.Random], str]] = [
            self._nodes.kill_node,
            self._nodes.kill_node,
            self._nodes.stop_node,
            self._nodes.slow_copy,
            operator.switch_over,
            operator.join_node,
            operator.leave_node,
            operator.move_node,
            operator.change_settings,
            hosts.kill_bus,
            hosts.stop_host,
            hosts.crash_host,
            hosts.slow_disk,
            hosts.fill_disk,
            self._nodes.end_node,
            self._nodes.flap_link,
            self._nodes.delay_node,
            self._nodes.refuse_writes,
        ]
        if sum(not shard.plain_port for shard in world.cluster_map.shards) > 1:
            self._kinds += [operator.move_slots, operator.move_slots]
        if len(world.hosts) > 1:
            # Network faults need more than one host.
            self._kinds += [
                hosts.suspend_host,
                hosts.cut_link,
                hosts.cut_off_host,
                hosts.block_replication,
                hosts.bad_network,
                operator.change_voters,
                hosts.restore_host,
            ]
        if world.aof is not None:
            # A restored disk has old files that no rule can recognize.
            self._kinds = [kind for kind in self._kinds if kind != hosts.restore_host]
            self._kinds += [self._nodes.delay_rewrite, self._nodes.delay_rewrite, hosts.crash_all_hosts]
            self._kinds += [hosts.kill_host_processes, hosts.kill_bus_and_node]
        if only:
            sources = (self._nodes, hosts, self._latency, operator)
            self._kinds = [
                getattr(source, name) for name in only for source in sources if hasattr(source, name)
            ]

    def add_kinds(self, kinds: Iterable[Callable[[random.Random], str]]) -> None:
        """Add further kinds of faults or actions to choose from."""
        self._kinds += kinds

    def inject(self, rng: random.Random) -> str:
        """Inject one random fault and return its description."""
        return rng.choice(self._kinds)(rng)

    def heal_all(self) -> None:
        """Undo all faults that are still active."""
        world = self.world
        world.network.cuts.clear()
        world.network.blocked.clear()
        world.network.loss_rate = world.network.duplicate_rate = 0.0
        world.network.delay_ms = 1.0
        self._latency.throttle.stop_all()
        for host in world.hosts.values():
            host.disk_ms, host.is_disk_full, host.is_stopped = FAST_DISK_MS, False, False
            host.writes_wait_for_disk = False
            if host.core is None:
                host.start()
            host.run_core()
        for process in world.live_processes():
            process.is_stopped = process.is_in_disk_wait = process.is_slow = process.rejects_writes = False
            process.flap_interval_ms = 0.0
        self._nodes.data.reset_speed(list(world.members))
        for node_id in tuple(world.members):
            world.restart(node_id)
