"""The failover history after a coordinator's crash, a long absence, an upgrade and a rollback."""

import pytest
from simulation.history_invariants import check_history
from simulation.hosts import SimulatedHost
from simulation.invariants import InvariantViolationError
from simulation.runs import check_healed
from simulation.scenario_helpers import all_replicas_in_sync, coordinator_of, primary_of, start_cluster, wait
from simulation.world import World

from pycluster.cluster.history.recorder import FailoverRecorder, RecordedPromotion
from pycluster.cluster.map import failover_log
from pycluster.supervisor.diagnostics.history_gaps import find_gaps


def settle(world: World) -> None:
    world.advance(4_000)
    wait(world, lambda: all_replicas_in_sync(world), 20_000, "the last fault")


def fail_over(world: World) -> list[SimulatedHost]:
    """Kill a primary, and return the hosts that record the failover."""
    settle(world)
    old = primary_of(world, world.cluster_map.shards[0].shard_id)
    world.kill(old.incarnation)
    world.advance(3_000)
    return recorders_of(world, old.incarnation.run_id)


def recorders_of(world: World, old_run_id: str) -> list[SimulatedHost]:
    hosts = world.hosts.values()
    return [host for host in hosts if any(each.before_run_id == old_run_id for each in host.history)]


def test_record_outlives_a_coordinator_that_crashes_before_it_learns_of_the_commit() -> None:
    world = start_cluster(1)
    fail_over(world)
    settle(world)
    coordinator, seq = coordinator_of(world), world.invariants.newest.failover_log.last_seq
    primaries = (primary_of(world, shard.shard_id) for shard in world.cluster_map.shards)
    old = next(each for each in primaries if each.host_id != coordinator.host_id)
    world.kill(old.incarnation)
    while world.invariants.newest.failover_log.last_seq == seq:
        world.timeline.step()
    coordinator.core = None
    assert not recorders_of(world, old.incarnation.run_id)
    world.advance(3_000)
    assert len(recorders_of(world, old.incarnation.run_id)) == len(world.hosts) - 1
    coordinator.start()
    check_healed(world)
    [record] = (each for each in coordinator.history if each.before_run_id == old.incarnation.run_id)
    assert not record.is_replicated


def test_host_that_misses_more_than_the_log_retains_reports_the_gap(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failover_log, "LOG_BYTES_MAX", 0)
    world = start_cluster(1, has_witness=True)
    fail_over(world)
    [witness] = (host for host in world.hosts.values() if not world.live_processes(host.host_id))
    witness.core, seq = None, world.invariants.newest.failover_log.last_seq
    for _ in range(3):
        fail_over(world)
    witness.start()
    check_healed(world)
    world.advance(2_000)
    gaps = find_gaps(witness.history, world.invariants.newest)
    assert [gap.seqs for gap in gaps] == [range(seq + 1, seq + 3)]
    assert not find_gaps(
        [each for host in world.hosts.values() for each in host.history], world.invariants.newest
    )


def test_invariant_detects_a_promotion_without_a_record(monkeypatch: pytest.MonkeyPatch) -> None:
    world = start_cluster(1)
    fail_over(world)
    monkeypatch.setattr(RecordedPromotion, "apply", lambda self, draft: self.promotion.apply(draft))
    fail_over(world)
    with pytest.raises(InvariantViolationError, match="1 promotions, but 0 records"):
        check_history(world)


def test_invariant_detects_a_duplicate_after_a_restart(monkeypatch: pytest.MonkeyPatch) -> None:
    world = start_cluster(1)
    fail_over(world)
    monkeypatch.setattr(FailoverRecorder, "skip_written", lambda _self, _written: None)
    coordinator_of(world).start()
    with pytest.raises(InvariantViolationError, match="duplicate"):
        check_history(world)
