"""Measures the traffic between idle buses, and how fast all hosts learn of a crash."""

import statistics
from collections import Counter

import attrs
from simulation.hosts import SimulatedHost
from simulation.world import World

from pycluster.bus.peers.handshake import MAC_BYTES
from pycluster.bus.peers.links import CachingEncoder
from pycluster.cluster.map.cluster_map import HostId, Incarnation
from pycluster.cluster.view import Health

START_MS = 5_000
"""Time allowed for the cluster to become idle."""
IDLE_MS = 5_000
CRASHES = 5
KINDS_SHOWN = 5
POLL_MS = 10
PROPAGATION_TIMEOUT_MS = 30_000
BETWEEN_CRASHES_MS = 2_000
PACKET_BYTES = 2 * 66
"""Ethernet, IP and TCP headers of a message, and the same again for its TCP ACK."""


class MeteredWorld(World):
    """A world that counts the bytes sent and received per host and per message type."""

    def __init__(self, seed: int, *, hosts: int, nodes: int) -> None:
        self.sent: Counter[HostId] = Counter()
        self.received: Counter[HostId] = Counter()
        self.kinds: Counter[str] = Counter()
        self._frames = CachingEncoder()
        # Client writes are irrelevant here.
        super().__init__(seed, hosts=hosts, shards=max(nodes // 2, 1), replicas=1, pace=1e6)

    def send(self, sender: SimulatedHost, receiver: HostId, message: object) -> None:
        """Count a message between buses and send it."""
        size = len(self._frames.encode_message(message)) + MAC_BYTES + PACKET_BYTES
        self.sent[sender.host_id] += size
        self.received[receiver] += size
        self.kinds[type(message).__name__] += size
        super().send(sender, receiver, message)

    def reset_counters(self) -> None:
        """Reset the counters."""
        for counts in (self.sent, self.received, self.kinds):
            counts.clear()


@attrs.frozen(kw_only=True)
class Traffic:
    """The results of a measurement.

    Attributes:
        mean_mbit: Mean Mbit/s that an idle host sends. It receives the same amount.
        max_mbit: Mbit/s that the busiest idle host sends or receives.
        kinds: Each message type's share of the idle traffic, largest first.
        crash_ms: For each crash of a primary, the time until all hosts knew of it and of the new primary.
        crash_mbytes: The most megabytes that any host sent during one such interval.
    """

    mean_mbit: float
    max_mbit: float
    kinds: tuple[tuple[str, float], ...]
    crash_ms: tuple[float, ...]
    crash_mbytes: float

    def __str__(self) -> str:
        kinds = ", ".join(f"{kind} {share:.0%}" for kind, share in self.kinds[:KINDS_SHOWN])
        return (
            f"idle: {self.mean_mbit:.2f} Mbit/s per host, {self.max_mbit:.2f} on the busiest\n    "
            f"{kinds}\nprimary crash: all hosts know after at most {max(self.crash_ms):.0f} ms, "
            f"median {statistics.median(self.crash_ms):.0f} ms\n    the busiest host sends "
            f"{self.crash_mbytes:.1f} MB in that time"
        )


def measure(seed: int, *, hosts: int, nodes: int) -> Traffic:
    """Start a cluster, measure its idle traffic, then kill primaries one at a time."""
    world = MeteredWorld(seed, hosts=hosts, nodes=nodes)
    world.run_until(START_MS)
    world.reset_counters()
    world.advance(IDLE_MS)
    total = world.sent.total()
    mbit = 8 / 1_000_000 / (IDLE_MS / 1_000)
    mean, peak = total / hosts * mbit, max([*world.sent.values(), *world.received.values()], default=0) * mbit
    kinds = tuple((kind, size / total) for kind, size in world.kinds.most_common())
    crash_ms, crash_bytes = [], 0
    for _ in range(CRASHES):
        world.reset_counters()
        crash_ms.append(_crash(world))
        crash_bytes = max([crash_bytes, *world.sent.values()])
        world.advance(BETWEEN_CRASHES_MS)
    return Traffic(
        mean_mbit=mean,
        max_mbit=peak,
        kinds=kinds,
        crash_ms=tuple(crash_ms),
        crash_mbytes=crash_bytes / 1_000_000,
    )


def _crash(world: World) -> float:
    """Kill a primary and return the milliseconds until all hosts know of the failover."""
    incarnation = world.rng.choice(
        [process.incarnation for process in world.live_processes() if process.is_primary]
    )
    start_ms = world.timeline.now
    world.kill(incarnation)
    while not all(_knows_of_failover(host, incarnation) for host in world.hosts.values()):
        if world.timeline.now - start_ms > PROPAGATION_TIMEOUT_MS:
            raise TimeoutError(
                f"some hosts did not learn of a crash within {PROPAGATION_TIMEOUT_MS / 1_000:.0f} s"
            )
        world.advance(POLL_MS)
    return world.timeline.now - start_ms


def _knows_of_failover(host: SimulatedHost, incarnation: Incarnation) -> bool:
    """Whether a host knows that the incarnation has exited and that the shard has a new primary."""
    core = host.core
    if core is None:
        return False
    node_state, shard = (
        core.node_states.get(incarnation.node_id),
        core.cluster_map.shard_of(incarnation.node_id),
    )
    has_exited = node_state is not None and (
        node_state.run_id != incarnation.run_id or node_state.health is not Health.ONLINE
    )
    return has_exited and shard is not None and shard.primary not in (None, incarnation)
