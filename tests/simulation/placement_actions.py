"""An operator who adds, drains and loses hosts and zones while placement is automatic."""

import random
from collections import Counter
from collections.abc import Callable, Collection, Sequence

import attrs
from simulation.cluster_maps import identifier
from simulation.placement_invariants import RedundancyCheck
from simulation.world import World

from pycluster.cluster.map.changes import AddHost, AtomicChanges, Change
from pycluster.cluster.map.cluster_map import HostId, HostRecord
from pycluster.cluster.map.member_changes import AddMember
from pycluster.cluster.map.placement_changes import SetDraining, SetPlacement, current_goals
from pycluster.cluster.placement.surplus import removable_port_replicas

POLL_INTERVAL_MS = 50
REMOVAL_INTERVAL_MS = 3_000
HOSTS_MAX = 7
NODES_PER_HOST = 2
SETTLE_MS = 12_000
"""How long a loss waits for the cluster to be able to survive it."""


class PlacementActions:
    """One method per kind of action. Each returns a description for the log.

    It also does the supervisors' part: it starts the nodes that join, and stops those that have left.

    Args:
        world: A running cluster.
        replicas: The number of replicas to declare.
        zones: The zones of the hosts that join.
        heal: Ends the temporary faults.
    """

    def __init__(self, world: World, replicas: int, zones: Sequence[str], heal: Callable[[], None]) -> None:
        self._world, self._replicas, self._zones, self._heal = world, replicas, zones, heal
        self._hosts_added = 0
        self._removal_ms = 0.0
        self._started = set(world.members)
        self._lost: set[HostId] = set()
        self.unresponsive_supervisors: set[HostId] = set()
        self._redundancy = RedundancyCheck(world)
        world.reports_memory = True
        for process in world.live_processes():
            world.hosts[process.host_id].deliver_state(process)
        self._poll()

    def add_host(self, rng: random.Random) -> str:
        """Join a host, whose nodes start as spares."""
        if len(self._staying_hosts()) >= HOSTS_MAX:
            return "skip add_host: too many hosts"
        return self.join(rng.choice(self._zones))

    def add_zone(self, rng: random.Random) -> str:
        """Join a host in the zone with the fewest hosts, and one more in any zone."""
        counts = Counter(host.zone for host in self._staying_hosts())
        if counts.total() >= HOSTS_MAX:
            return "skip add_zone: too many hosts"
        return f"{self.join(min(self._zones, key=counts.__getitem__))}, {self.add_host(rng)}"

    def join(self, zone: str) -> str:
        """Join a host in a zone."""
        self._hosts_added += 1
        host = HostRecord(host_id=identifier("b", self._hosts_added), zone=zone)
        numbers = range(NODES_PER_HOST * self._hosts_added, NODES_PER_HOST * (self._hosts_added + 1))
        spares = (
            self._new_member(identifier("b", each), host.host_id, identifier("6", each)) for each in numbers
        )
        self.propose(AtomicChanges((AddHost(host=host), *spares)))
        return f"add host b{self._hosts_added} in zone {zone!r}"

    def drain_host(self, rng: random.Random) -> str:
        """Drain a host."""
        return self._drain([rng.choice(self._staying_hosts()).host_id])

    def drain_zone(self, rng: random.Random) -> str:
        """Drain all hosts of a zone."""
        return self._drain(self._pick_zone(rng))

    def lose_host(self, rng: random.Random) -> str:
        """Destroy a host, and declare it lost once it is fenced."""
        return self.lose([rng.choice(self._staying_hosts()).host_id])

    def lose_zone(self, rng: random.Random) -> str:
        """Destroy all hosts of a zone, and declare them lost."""
        return self.lose(self._pick_zone(rng))

    def force_failovers(self) -> None:
        """Force the failover of each shard whose primary failed while it depended on a lost replica."""
        if (host := self._world.coordinator()) is None or host.core is None:
            return
        cluster_map = host.core.cluster_map
        for shard_id in host.core.shard_wait_reasons:
            in_sync = cluster_map.shards_by_id[shard_id].in_sync_set
            if any(cluster_map.members_by_id[each.node_id].host_id in self._lost for each in in_sync):
                self._world.invariants.forced_shards.add(shard_id)
                host.core.begin_switchover(shard_id, None, is_forced=True, now_ms=host.now_ms)
        host.run_core()

    def propose(self, change: Change) -> None:
        """Propose a change if there is a coordinator."""
        if (host := self._world.coordinator()) is not None and host.core is not None:
            host.core.propose(change, now_ms=host.now_ms)
            host.run_core()

    def _drain(self, host_ids: Collection[HostId]) -> str:
        if not self._leaves_enough_hosts(host_ids):
            return "skip a drain: too few hosts"
        self.propose(SetDraining(host_ids=tuple(host_ids)))
        return f"drain {_names(host_ids)}"

    def lose(self, host_ids: Collection[HostId]) -> str:
        """Destroy these hosts and declare them lost, if the cluster can survive that."""
        if not self._leaves_enough_hosts(host_ids):
            return "skip a loss: too few hosts"
        self._heal()
        end_ms = self._world.timeline.now + SETTLE_MS
        self._world.advance(2 * self._world.rules.node_timeout_ms)
        while not self._survives_without({*host_ids, *self._lost}):
            if self._world.timeline.now >= end_ms:
                return "skip a loss: it would destroy data or the quorum"
            self._world.advance(250)
        self._lost.update(host_ids)
        for host_id in host_ids:
            self._world.hosts[host_id].destroy()
        # Further faults would be more failures than the replicas protect against.
        self._world.advance(3 * self._world.rules.node_timeout_ms)
        return f"lose {_names(host_ids)}"

    def _survives_without(self, host_ids: set[HostId]) -> bool:
        """Whether the other hosts have a quorum and are sure to have the data of every shard."""
        cluster_map = self._world.invariants.newest
        for shard in cluster_map.shards:
            holders = [self._world.process(each) for each in (shard.primary, *shard.in_sync_set)]
            safe = [each is not None and each.is_running and each.host_id not in host_ids for each in holders]
            needs_quorum = self._world.ack_replicas and not safe[0]
            if shard.holds_data and (not any(safe) or (needs_quorum and not all(safe[1:]))):
                return False
        is_calm = self._world.coordinator() is not None and cluster_map.draining_hosts <= self._lost
        return is_calm and cluster_map.has_quorum(cluster_map.hosts_by_id.keys() - host_ids)

    def _leaves_enough_hosts(self, host_ids: Collection[HostId]) -> bool:
        return len(self._staying_hosts()) - len(host_ids) > self._replicas

    def _staying_hosts(self) -> list[HostRecord]:
        cluster_map = self._world.invariants.newest
        leaving = cluster_map.draining_hosts | self._lost
        return [host for host in cluster_map.hosts if host.host_id not in leaving]

    def _pick_zone(self, rng: random.Random) -> list[HostId]:
        zone = rng.choice(self._staying_hosts()).zone
        return [host.host_id for host in self._staying_hosts() if host.zone == zone]

    def _new_member(self, node_id: str, host_id: HostId, shard_id: str) -> AddMember:
        template = self._world.invariants.newest.members[0]
        return AddMember(
            member=attrs.evolve(
                template, node_id=node_id, host_id=host_id, shard_id=shard_id, name=node_id[-3:]
            )
        )

    def _poll(self) -> None:
        world, cluster_map = self._world, self._world.invariants.newest
        world.timeline.after(POLL_INTERVAL_MS, self._poll)
        self._redundancy.check()
        if not cluster_map.placement.is_auto:
            self.propose(SetPlacement(is_auto=True, replicas=self._replicas))
        for host in cluster_map.hosts:
            if host.host_id not in world.hosts:
                world.join(cluster_map, host.host_id)
            if host.host_id in self._lost - cluster_map.lost_hosts and host.is_fenced:
                self.propose(SetDraining(host_ids=(host.host_id,), is_lost=True))
        for node_id in sorted(world.members.keys() - self._started):
            self._started.add(node_id)
            world.restart(node_id)
        for simulated in world.hosts.values():
            # An operator stops a host once the host has learned that it was removed.
            if simulated.core is not None and simulated.host_id not in simulated.core.cluster_map.hosts_by_id:
                simulated.destroy()
        goals = current_goals(cluster_map)
        for replica in goals.port_replicas if goals else ():
            if replica.host_id in self.unresponsive_supervisors:
                continue
            shard = next(each for each in cluster_map.shards if each.plain_port == replica.plain_port)
            node_id = identifier("c", int.from_bytes(cluster_map.placement.planned_for))
            self.propose(self._new_member(node_id, replica.host_id, shard.shard_id))
        if goals and world.timeline.now >= self._removal_ms:
            self._removal_ms = world.timeline.now + REMOVAL_INTERVAL_MS
            self._remove_surplus()

    def _remove_surplus(self) -> None:
        if (host := self._world.coordinator()) is None or host.core is None or host.core.placement is None:
            return
        state = host.core.placement.state(host.core.cluster_map, 0)
        for step in removable_port_replicas(state.layout):
            if not state.missing_report and step.node.host_id not in self.unresponsive_supervisors:
                host.core.begin_replica_move(step.node.node_id, None, now_ms=host.now_ms)
                host.run_core()
                return


def _names(host_ids: Collection[HostId]) -> str:
    return " ".join(f"{each[0]}{int(each[1:], 16)}" for each in host_ids)
