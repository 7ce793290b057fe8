"""Faults of entire hosts and of the network links between them."""

import random
import shutil
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from functools import partial

from pycluster.chaos.boot_faults import CLOCK_OFFSETS_S, COMPILER, missing_address, wrong_clock
from pycluster.chaos.hosts import Host, HostCluster
from pycluster.chaos.scenarios import SkippedError
from pycluster.chaos.timeline import Event, FaultInjector

FAULT_KINDS = (
    *("cut-off", "mute", "deafen", "split", "delay", "freeze", "kill-host"),
    *(
        "latency",
        "packet-loss",
        "blackout",
        "cut-link",
        "reboot",
        "reboot-late-network",
        "reboot-wrong-clock",
    ),
)
FAULT_S_MIN, FAULT_S_MAX = 0.2, 5.0
"""Fault durations range from a blip that should go unnoticed to more than the node timeout plus a lease."""
DELAY_MS_MAX = 200
ROUND_TRIPS_MS = (2, 80)
LOSS_PERCENTAGES = (1, 10)
BLACKOUT_S_MAX = 1.0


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
        host, seconds = self._rng.choice(self._cluster.hosts), self._rng.uniform(FAULT_S_MIN, FAULT_S_MAX)
        if name == "blackout":
            seconds = self._rng.uniform(FAULT_S_MIN, BLACKOUT_S_MAX)
            self.record(f"host {host.name} has a blackout of {seconds:.1f} s")
            self._cluster.lan.blackout(host.machine, seconds)
        elif name == "reboot":
            self.record(f"host {host.name} reboots")
            self._cluster.reboot([host])
        elif name == "reboot-late-network":
            self.record(f"host {host.name} reboots, and has no address at first")
            self._cluster.reboot([host], fault=missing_address, fault_s=seconds)
        elif name == "reboot-wrong-clock":
            if shutil.which(COMPILER) is None:
                raise SkippedError(f"it needs the `{COMPILER}` command")
            direction, offset_s = self._rng.choice([*CLOCK_OFFSETS_S.items()])
            self.record(f"host {host.name} reboots, and its wall clock is {direction} at first")
            self._cluster.reboot([host], fault=partial(wrong_clock, offset_s=offset_s), fault_s=seconds)
        else:
            self._inject_for(seconds, name, host)

    def _inject_for(self, seconds: float, name: str, host: Host) -> None:
        lan = self._cluster.lan
        peer = self._rng.choice([each for each in self._cluster.hosts if each != host])
        round_trip_ms, percentage = self._rng.choice(ROUND_TRIPS_MS), self._rng.choice(LOSS_PERCENTAGES)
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
            "latency": (
                f"and its peers have round trips of {round_trip_ms} ms",
                lambda _host: lan.degraded(round_trip_ms=round_trip_ms),
            ),
            "packet-loss": (
                f"and its peers lose {percentage} % of their packets",
                lambda _host: lan.degraded(loss=percentage / 100),
            ),
            "cut-link": (
                f"is partitioned from host {peer.name}",
                lambda host: lan.partition([host.machine], [peer.machine]),
            ),
        }
        text, fault = faults[name]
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
