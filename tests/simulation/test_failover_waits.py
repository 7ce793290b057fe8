"""A change of primary records what it waited for, and for how long."""

import pytest
from simulation.processes import SimulatedNode
from simulation.scenario_helpers import all_replicas_in_sync, coordinator_of, primary_of, start_cluster, wait
from simulation.world import NODE_TIMEOUT_MS, World

from pycluster.cluster.controller.failover_waits import ELECTION_WAIT
from pycluster.cluster.map.cluster_map import display_names


class Shard:
    """A shard of a simulated cluster of three hosts, with the names of its primary and its replica."""

    def __init__(self, *, on_coordinator: bool = False) -> None:
        self.world: World = start_cluster(1)
        wait(self.world, lambda: all_replicas_in_sync(self.world), NODE_TIMEOUT_MS, "the cluster started")
        self.world.advance(3_000)
        host_id = coordinator_of(self.world).host_id
        for shard in self.world.cluster_map.shards:
            self.id, self.primary = shard.shard_id, primary_of(self.world, shard.shard_id)
            if (self.primary.host_id == host_id) is on_coordinator:
                break
        (self.replica,) = (each for each in self.world.processes_of(self.id) if each is not self.primary)
        self.primary_name, self.replica_name = self._name(self.primary), self._name(self.replica)

    def waits_ms(self) -> dict[str, int]:
        """Wait for the next primary, and return the recorded waits that took 50 ms or more."""
        world = self.world
        wait(world, lambda: world.primary(self.id) not in (None, self.primary), 20_000, "the fault")
        change = [each for each in coordinator_of(world).changes if each.shard_id == self.id][-1]
        return {reason: total_ms for reason, total_ms in change.waits_ms.items() if total_ms >= 50}

    def cut_power(self) -> None:
        """Stop the primary's host for good."""
        self.world.hosts[self.primary.host_id].core = None
        for process in self.world.live_processes(self.primary.host_id):
            self.world.kill(process.incarnation, restart=False)

    def _name(self, process: SimulatedNode) -> str:
        members = self.world.invariants.newest.members_by_shard[self.id]
        return display_names(members)[process.incarnation.node_id]


def about(milliseconds: float) -> object:
    return pytest.approx(milliseconds, abs=300)


def test_restart_and_loading_of_the_old_primary():
    shard = Shard()
    shard.replica.is_slow = True
    shard.world.advance(2_000)
    shard.world.load_ms[shard.primary.incarnation.node_id] = 3_000
    shard.world.kill(shard.primary.incarnation, restart=False)
    shard.world.advance(1_000)
    shard.world.restart(shard.primary.incarnation.node_id)
    assert list(shard.waits_ms().items()) == [
        (f"{shard.primary_name} to start", about(1_000)),
        (f"the data files of {shard.primary_name} to be loaded", about(3_000)),
    ]


def test_hung_primary():
    shard = Shard()
    shard.world.is_idle = True
    shard.world.advance(500)
    shard.primary.is_stopped = True
    assert shard.waits_ms() == {f"{shard.primary_name} to respond or exit": about(NODE_TIMEOUT_MS)}


def test_hung_replica():
    shard = Shard()
    shard.replica.is_stopped = True
    shard.world.advance(1_500)
    shard.world.files.clear()
    shard.world.kill(shard.primary.incarnation)
    shard.world.advance(5_000)
    shard.replica.is_stopped = False
    assert shard.waits_ms()[f"the hung replica {shard.replica_name} to respond or exit"] == about(4_800)


def test_lost_host():
    shard = Shard()
    shard.cut_power()
    assert shard.waits_ms()[f"the host of {shard.primary_name} to respond"] == NODE_TIMEOUT_MS


def test_lease_of_a_host_that_cannot_be_fenced_yet():
    shard = Shard()
    for host in shard.world.hosts.values():
        host.disk_ms = 400
    shard.cut_power()
    assert shard.waits_ms()[f"the lease of {shard.primary_name} to expire"] == about(400)


def test_lost_coordinator():
    shard = Shard(on_coordinator=True)
    shard.cut_power()
    waits_ms = shard.waits_ms()
    assert list(waits_ms)[:2] == [ELECTION_WAIT, f"the host of {shard.primary_name} to respond"]
    assert sum(waits_ms.values()) == about(NODE_TIMEOUT_MS + 200)


def test_backoff_does_not_include_the_waits_of_the_previous_failover():
    shard = Shard()
    shard.primary.is_stopped = True
    shard.waits_ms()
    shard.world.advance(1_000)
    shard.primary = shard.replica
    shard.world.kill(shard.primary.incarnation)
    ((reason, total_ms),) = shard.waits_ms().items()
    assert (reason.startswith("a failover backoff"), total_ms) == (True, about(1_000))
