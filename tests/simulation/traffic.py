"""What the buses of a cluster say to each other at rest, and how soon all of them know of a crash."""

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
"""So much time until the cluster is at rest."""
REST_MS = 5_000
CRASHES = 5
KINDS_SHOWN = 5
LOOK_MS = 10
KNOWN_WITHIN_MS = 30_000
BETWEEN_CRASHES_MS = 2_000
PACKET_BYTES = 2 * 66
"""Headers of Ethernet, IP and TCP for a message, and as much for the packet that confirms it."""


class MeteredWorld(World):
    """A world that notes how many bytes each host sends and receives, and in which messages."""

    def __init__(self, seed: int, *, hosts: int, nodes: int) -> None:
        self.sent: Counter[HostId] = Counter()
        self.received: Counter[HostId] = Counter()
        self.kinds: Counter[str] = Counter()
        self._frames = CachingEncoder()
        # Clients' writes are no matter here.
        super().__init__(seed, hosts=hosts, shards=max(nodes // 2, 1), replicas=1, pace=1e6)

    def send(self, sender: SimulatedHost, receiver: HostId, message: object) -> None:
        """A message between buses."""
        size = len(self._frames.encode_message(message)) + MAC_BYTES + PACKET_BYTES
        self.sent[sender.host_id] += size
        self.received[receiver] += size
        self.kinds[type(message).__name__] += size
        super().send(sender, receiver, message)

    def forget_traffic(self) -> None:
        """Count from now on."""
        for counts in (self.sent, self.received, self.kinds):
            counts.clear()


@attrs.frozen(kw_only=True)
class Traffic:
    """What was measured.

    Attributes:
        mean_mbit: Sent by a host in a second at rest, on average; as much is received.
        most_mbit: Sent or received by the busiest one.
        kinds: The share of each kind of message in the bytes at rest, largest first.
        crash_ms: Until all hosts knew of a primary's crash and its successor; each time.
        crash_mbytes: Sent by the busiest host from a crash until then, at most.
    """

    mean_mbit: float
    most_mbit: float
    kinds: tuple[tuple[str, float], ...]
    crash_ms: tuple[float, ...]
    crash_mbytes: float

    def __str__(self) -> str:
        kinds = ", ".join(f"{kind} {share:.0%}" for kind, share in self.kinds[:KINDS_SHOWN])
        return (
            f"at rest: {self.mean_mbit:.2f} Mbit/s from each host, {self.most_mbit:.2f} at the busiest\n"
            f"    {kinds}\n"
            f"a primary crashes: all hosts know after {max(self.crash_ms):.0f} ms at most, "
            f"{statistics.median(self.crash_ms):.0f} ms in the middle\n"
            f"    the busiest host sends {self.crash_mbytes:.1f} MB for it"
        )


def measure(seed: int, *, hosts: int, nodes: int) -> Traffic:
    """Let a cluster start and rest, then end primaries one after the other."""
    world = MeteredWorld(seed, hosts=hosts, nodes=nodes)
    world.run(START_MS)
    world.forget_traffic()
    world.pass_time(REST_MS)
    total = world.sent.total()
    mbit = 8 / 1_000_000 / (REST_MS / 1_000)
    mean, most = total / hosts * mbit, max([*world.sent.values(), *world.received.values()], default=0) * mbit
    kinds = tuple((kind, size / total) for kind, size in world.kinds.most_common())
    crash_ms, crash_bytes = [], 0
    for _ in range(CRASHES):
        world.forget_traffic()
        crash_ms.append(_crash(world))
        crash_bytes = max([crash_bytes, *world.sent.values()])
        world.pass_time(BETWEEN_CRASHES_MS)
    return Traffic(
        mean_mbit=mean,
        most_mbit=most,
        kinds=kinds,
        crash_ms=tuple(crash_ms),
        crash_mbytes=crash_bytes / 1_000_000,
    )


def _crash(world: World) -> float:
    """End a primary; how long it takes until all hosts know, in milliseconds."""
    run = world.rng.choice([process.run for process in world.living() if process.leads])
    began = world.timeline.now
    world.kill(run)
    while not all(_knows(host, run) for host in world.hosts.values()):
        if world.timeline.now - began > KNOWN_WITHIN_MS:
            raise TimeoutError(f"not all hosts know of a crash after {KNOWN_WITHIN_MS / 1_000:.0f} s")
        world.pass_time(LOOK_MS)
    return world.timeline.now - began


def _knows(host: SimulatedHost, run: Incarnation) -> bool:
    """Whether a host shows a run as over, and follows who took its place."""
    core = host.core
    if core is None:
        return False
    life, shard = core.node_states.get(run.node_id), core.cluster_map.shard_of(run.node_id)
    is_over = life is not None and (life.run_id != run.run_id or life.health is not Health.ONLINE)
    return is_over and shard is not None and shard.primary not in (None, run)
