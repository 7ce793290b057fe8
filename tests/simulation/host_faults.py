"""Host, disk and network faults."""

import random
from collections.abc import Callable
from functools import partial

from simulation.data_faults import Backups
from simulation.hosts import FAST_DISK_MS, SimulatedHost
from simulation.temporary_faults import FAULT_DURATION_MAX_MS, TemporaryFaults
from simulation.world import World


class HostFaults(TemporaryFaults):
    """One method per fault kind. Each returns a description for the log."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._backups = Backups(world)
        self._backups.take()

    def kill_bus(self, rng: random.Random) -> str:
        """Kill a host's bus and restart it later."""
        host = self._pick_host(rng)
        host.core = None
        self.undo_later(rng, partial(self._start, host), 500)
        return f"kill the bus of {host.host_id[-2:]}"

    def kill_bus_and_node(self, rng: random.Random) -> str:
        """Kill a host's bus together with one of its nodes, whose final offset is therefore lost."""
        host = self._pick_host(rng)
        host.core = None
        self.undo_later(rng, partial(self._start, host), 500)
        if processes := self.world.live_processes(host.host_id):
            self.world.kill(rng.choice(processes).incarnation)
        return f"kill the bus of {host.host_id[-2:]} and a node"

    def kill_host_processes(self, rng: random.Random) -> str:
        """Kill a host's bus and all its nodes while its machine keeps running, as `docker kill` does."""
        host = self._pick_host(rng)
        host.core = None
        for process in self.world.live_processes(host.host_id):
            self.world.kill(process.incarnation)
        self.undo_later(rng, partial(self._start, host), 500)
        return f"kill all processes of {host.host_id[-2:]}"

    def stop_host(self, rng: random.Random) -> str:
        """Freeze a host while its clock keeps running."""
        host = self._pick_host(rng)
        self._stop(rng, host, lambda: None)
        return f"stop host {host.host_id[-2:]}"

    def suspend_host(self, rng: random.Random) -> str:
        """Suspend a host like a virtual machine: its clock stops too."""
        host, since = self._pick_host(rng), self.world.timeline.now
        self._stop(rng, host, lambda: host.set_clock_back(self.world.timeline.now - since))
        return f"suspend host {host.host_id[-2:]}"

    def crash_host(self, rng: random.Random) -> str:
        """Cut a host's power and boot it again later."""
        host = self._pick_host(rng)
        self._crash(rng, host, lambda: None)
        return f"crash host {host.host_id[-2:]}"

    def crash_all_hosts(self, rng: random.Random) -> str:
        """Cut the power of all hosts, which boot again in any order."""
        for host in self.world.hosts.values():
            self._crash(rng, host, lambda: None)
        return "crash all hosts"

    def restore_host(self, rng: random.Random) -> str:
        """Crash a host and restore its disk from a backup."""
        host = self._pick_host(rng)
        if host.core is None or len(host.core.cluster_map.voters) < 3:
            return "skip restore_host: the host is down or there are fewer than 3 voters"
        self._crash(rng, host, partial(self._backups.restore, host))
        return f"restore host {host.host_id[-2:]}"

    def cut_link(self, rng: random.Random) -> str:
        """Drop all messages from one host to another, in one direction."""
        sender, receiver = rng.sample(sorted(self.world.hosts), 2)
        self._cut(rng, {(sender, receiver)})
        return f"cut {sender[-2:]} -> {receiver[-2:]}"

    def cut_off_host(self, rng: random.Random) -> str:
        """Partition a host from all other hosts."""
        host = self._pick_host(rng).host_id
        others = [other for other in self.world.hosts if other != host]
        self._cut(rng, {pair for other in others for pair in ((host, other), (other, host))})
        return f"cut off {host[-2:]}"

    def block_replication(self, rng: random.Random) -> str:
        """Drop the traffic to a host's node ports, and sometimes also from them, as a firewall would. Its bus
        still works.
        """
        host, network = self._pick_host(rng).host_id, self.world.network
        pairs = {(other, host) for other in self.world.hosts if other != host}
        is_both_ways = rng.random() < 0.5
        if is_both_ways:
            pairs |= {(server, client) for client, server in pairs}
        network.blocked |= pairs
        self.undo_later(rng, lambda: network.blocked.difference_update(pairs), 3 * FAULT_DURATION_MAX_MS)
        return f"block replication {'with' if is_both_ways else 'from'} {host[-2:]}"

    def slow_disk(self, rng: random.Random) -> str:
        """Make a host's disk slow."""
        host = self._pick_host(rng)
        host.disk_ms = 400.0

        def undo() -> None:
            host.disk_ms = FAST_DISK_MS

        self.undo_later(rng, undo, FAULT_DURATION_MAX_MS)
        return f"slow disk of {host.host_id[-2:]}"

    def fill_disk(self, rng: random.Random) -> str:
        """Fill a host's disk."""
        host = self._pick_host(rng)
        host.is_disk_full = True

        def undo() -> None:
            host.is_disk_full = False

        self.undo_later(rng, undo, FAULT_DURATION_MAX_MS)
        return f"full disk of {host.host_id[-2:]}"

    def bad_network(self, rng: random.Random) -> str:
        """Drop, duplicate and delay messages."""
        network = self.world.network
        network.loss_rate, network.duplicate_rate, network.delay_ms = 0.2, 0.1, 20.0

        def undo() -> None:
            network.loss_rate, network.duplicate_rate, network.delay_ms = 0.0, 0.0, 1.0

        self.undo_later(rng, undo, FAULT_DURATION_MAX_MS)
        return "bad network"

    def _pick_host(self, rng: random.Random) -> SimulatedHost:
        return rng.choice(list(self.world.hosts.values()))

    def _start(self, host: SimulatedHost) -> None:
        if host.core is None:
            host.start()

    def _crash(self, rng: random.Random, host: SimulatedHost, before_boot: Callable[[], None]) -> None:
        self.world.cut_power(host.host_id)

        def boot() -> None:
            before_boot()
            self._start(host)
            for member in self.world.members.values():
                if member.host_id == host.host_id:
                    self.world.restart(member.node_id)

        self.undo_later(rng, boot, FAULT_DURATION_MAX_MS)

    def _stop(self, rng: random.Random, host: SimulatedHost, on_resume: Callable[[], None]) -> None:
        if host.is_stopped:
            # Resuming twice would set its clock back by more than the time that it was suspended.
            return
        host.is_stopped = True

        def resume() -> None:
            if host.is_stopped:
                on_resume()
                host.is_stopped = False
                host.run_core()

        self.undo_later(rng, resume, FAULT_DURATION_MAX_MS)

    def _cut(self, rng: random.Random, cuts: set[tuple[str, str]]) -> None:
        self.world.network.cuts |= cuts
        self.undo_later(rng, lambda: self.world.network.cuts.difference_update(cuts), FAULT_DURATION_MAX_MS)
