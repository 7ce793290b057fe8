"""What goes wrong with hosts, their disks and the network."""

import random
from collections.abc import Callable
from functools import partial

from simulation.data_faults import Backups
from simulation.hosts import SimulatedHost
from simulation.undoing import LONG_MS, Undoing
from simulation.world import World


class HostFaults(Undoing):
    """One method a kind."""

    def __init__(self, world: World) -> None:
        super().__init__(world)
        self._backups = Backups(world)
        self._backups.make()

    def kill_bus(self, rng: random.Random) -> str:
        """A bus is killed, and started again."""
        host = self._host(rng)
        host.core = None
        self.later(rng, partial(self._start, host), 500)
        return f"kill the bus of {host.host_id[-2:]}"

    def stop_host(self, rng: random.Random) -> str:
        """A machine stands still, but for its clock."""
        host = self._host(rng)
        self._stop(rng, host, lambda: None)
        return f"stop host {host.host_id[-2:]}"

    def suspend_host(self, rng: random.Random) -> str:
        """A virtual machine is paused: its clock knows nothing of it."""
        host, since = self._host(rng), self.world.timeline.now
        self._stop(rng, host, lambda: host.set_clock_back(self.world.timeline.now - since))
        return f"suspend host {host.host_id[-2:]}"

    def crash_host(self, rng: random.Random) -> str:
        """A machine loses its power, and comes back."""
        host = self._host(rng)
        self._crash(rng, host, lambda: None)
        return f"crash host {host.host_id[-2:]}"

    def restore_host(self, rng: random.Random) -> str:
        """A machine loses its disk, and comes back with what that had a while ago."""
        host = self._host(rng)
        if host.core is None or len(host.core.cluster_map.voters) < 3:
            return "nobody would remember what this host has forgotten"
        self._crash(rng, host, partial(self._backups.restore, host))
        return f"restore host {host.host_id[-2:]}"

    def cut_link(self, rng: random.Random) -> str:
        """One host doesn't hear another."""
        sender, receiver = rng.sample(sorted(self.world.hosts), 2)
        self._cut(rng, {(sender, receiver)})
        return f"cut {sender[-2:]} -> {receiver[-2:]}"

    def cut_off_host(self, rng: random.Random) -> str:
        """A host and all others don't hear each other."""
        host = self._host(rng).host_id
        others = [other for other in self.world.hosts if other != host]
        self._cut(rng, {pair for other in others for pair in ((host, other), (other, host))})
        return f"cut off {host[-2:]}"

    def block_replication(self, rng: random.Random) -> str:
        """A firewall drops the traffic to a host's node ports, and perhaps from them; its bus still works."""
        host, network = self._host(rng).host_id, self.world.network
        pairs = {(other, host) for other in self.world.hosts if other != host}
        is_both_ways = rng.random() < 0.5
        if is_both_ways:
            pairs |= {(server, client) for client, server in pairs}
        network.blocked |= pairs
        self.later(rng, lambda: network.blocked.difference_update(pairs), 3 * LONG_MS)
        return f"block replication {'with' if is_both_ways else 'from'} {host[-2:]}"

    def slow_disk(self, rng: random.Random) -> str:
        """A disk takes its time."""
        host = self._host(rng)
        host.disk_ms = 400.0

        def mend() -> None:
            host.disk_ms = 3.0

        self.later(rng, mend, LONG_MS)
        return f"slow disk of {host.host_id[-2:]}"

    def fill_disk(self, rng: random.Random) -> str:
        """A disk is full."""
        host = self._host(rng)
        host.is_disk_full = True

        def mend() -> None:
            host.is_disk_full = False

        self.later(rng, mend, LONG_MS)
        return f"full disk of {host.host_id[-2:]}"

    def bad_network(self, rng: random.Random) -> str:
        """Messages get lost, come twice and late."""
        network = self.world.network
        network.loss, network.repeats, network.delay_ms = 0.2, 0.1, 20.0

        def mend() -> None:
            network.loss, network.repeats, network.delay_ms = 0.0, 0.0, 1.0

        self.later(rng, mend, LONG_MS)
        return "bad network"

    def _host(self, rng: random.Random) -> SimulatedHost:
        host = rng.choice(list(self.world.hosts.values()))
        self.disturb(host)
        return host

    def _start(self, host: SimulatedHost) -> None:
        if host.core is None:
            host.start()

    def _crash(self, rng: random.Random, host: SimulatedHost, mend: Callable[[], None]) -> None:
        host.core = None
        for process in self.world.living(host.host_id):
            self.world.kill(process.run, restart=False)

        def come_back() -> None:
            mend()
            self._start(host)
            for member in self.world.members.values():
                if member.host_id == host.host_id:
                    self.world.restart(member.node_id)

        self.later(rng, come_back, LONG_MS)

    def _stop(self, rng: random.Random, host: SimulatedHost, wake_up: Callable[[], None]) -> None:
        if host.is_stopped:
            # Waking up twice would set its clock back by more than it stood still.
            return
        host.is_stopped = True

        def go_on() -> None:
            if host.is_stopped:
                wake_up()
                host.is_stopped = False
                host.act()

        self.later(rng, go_on, LONG_MS)

    def _cut(self, rng: random.Random, cuts: set[tuple[str, str]]) -> None:
        self.world.network.cuts |= cuts
        self.disturb(*self.world.hosts.values())
        self.later(rng, lambda: self.world.network.cuts.difference_update(cuts), LONG_MS)
