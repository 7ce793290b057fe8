"""Faults of entire hosts and of the network links between them."""

import random
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager

from pycluster.chaos.hosts import Host, HostCluster
from pycluster.chaos.timeline import Event, FaultInjector

FAULT_KINDS = ("cut-off", "mute", "deafen", "split", "delay", "freeze", "kill-host")
FAULT_S_MIN, FAULT_S_MAX = 0.2, 5.0
"""Fault durations range from a blip that should go unnoticed to more than the node timeout plus a lease."""
DELAY_MS_MAX = 200


class HostFaults(FaultInjector):
    """Injects faults into a multi-host cluster.

    Args:
        cluster: The cluster's hosts.
        seed: Determines which host each fault hits, and for how long.
        on_event: Called with each event.
    """

    def __init__(self, cluster: HostCluster, seed: int, on_event: Callable[[Event], None]) -> None:
        super().__init__(on_event)
        self._cluster = cluster
        self._rng = random.Random(seed)

    def inject(self, name: str) -> None:
        """Inject the named fault into a random host for a random duration, and record it."""
        lan = self._cluster.lan
        delay_ms = self._rng.randint(1, DELAY_MS_MAX)
        faults: dict[str, tuple[str, Callable[[Host], AbstractContextManager[None]]]] = {
            "cut-off": ("is cut off", lambda host: lan.isolate(host.machine)),
            "mute": ("cannot send packets", lambda host: lan.outbound_dropped(host.machine)),
            "deafen": ("cannot receive packets", lambda host: lan.inbound_dropped(host.machine)),
            "split": ("is partitioned from the other hosts, but not from clients,", self.partition_host),
            "delay": (
                f"has {delay_ms} ms of added latency",
                lambda host: lan.packets_delayed(host.machine, delay_ms),
            ),
            "freeze": ("is paused", Host.frozen),
            "kill-host": ("is powered off", _host_killed),
        }
        text, fault = faults[name]
        host, seconds = self._rng.choice(self._cluster.hosts), self._rng.uniform(FAULT_S_MIN, FAULT_S_MAX)
        with fault(host):
            self.record(f"host {host.name} {text} for {seconds:.1f} s")
            time.sleep(seconds)

    def health_problems(self) -> str:
        """Describe why the cluster is not healthy, or return an empty string if it is."""
        return self._cluster.health_problems()

    def partition_host(self, host: Host) -> AbstractContextManager[None]:
        """Partition ``host`` from the other hosts, while clients can still reach all of them."""
        others = [each.machine for each in self._cluster.hosts if each != host]
        return self._cluster.lan.partition([host.machine], others)


@contextmanager
def _host_killed(host: Host) -> Iterator[None]:
    host.kill()
    yield
    host.start()
