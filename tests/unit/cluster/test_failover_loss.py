"""A failover to a node that was not in sync is reported by `history`, `status` and `recover`."""

import attrs
import pytest
from unit.cluster.test_recovery import LOST, two_host_cluster_map

from pycluster.cluster.controller.controller import Controller
from pycluster.cluster.history.record import FailoverRecord, Observation, failover_record, to_json_line
from pycluster.cluster.map.changes import PromotePrimary, SetHostFenced, apply_changes
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.replacement import nodes_with_lost_data
from pycluster.cluster.messages.incarnations import IncarnationReport, ReplicationState
from pycluster.cluster.messages.peers import HostReport
from pycluster.cluster.rules import FailoverRules
from pycluster.runtime import clock
from pycluster.shared_state.history import parse_failover_records
from pycluster.shared_state.history_text import describe_failover
from pycluster.supervisor.diagnostics.history import (
    LOSS_REPORT_WINDOW_MS,
    describe_emptied_shards,
    describe_recent_losses,
)
from pycluster.supervisor.diagnostics.host_loss import gaps_of, lossy_failovers
from pycluster.supervisor.diagnostics.keyspace_gaps import KeyspaceGaps

LATER_MS = 60_000


def lose_primary(*, has_restarted: bool, **state: object) -> tuple[ClusterMap, list[PromotePrimary]]:
    """Lose the host of the first shard's primary. Return the map and its promotions."""
    cluster_map, _rejected = apply_changes(
        two_host_cluster_map(), [SetHostFenced(host_id=LOST, is_fenced=True)]
    )
    shard = cluster_map.shards[0]
    [replica] = shard.in_sync_set
    replica = attrs.evolve(replica, run_id="f" * 40) if has_restarted else replica
    controller = Controller(FailoverRules(ack_replicas=0, node_timeout_ms=2_000))
    controller.handle_cluster_map(cluster_map)
    controller.handle_host_verdict(unreachable=frozenset({LOST}), lease_expired=frozenset({LOST}))
    data = ReplicationState(fence_version=0 if has_restarted else shard.entry_version, **state)  # type: ignore[arg-type]
    report = IncarnationReport(incarnation=replica, is_connected=True, data=data)
    host_id = cluster_map.members_by_id[replica.node_id].host_id
    controller.handle_report(host_id, HostReport(seq=1, incarnations=(report,), exited=()))
    controller.reconcile(now_ms=0)
    changes, _directives = controller.reconcile(now_ms=LATER_MS)
    promotions = [each for each in changes if isinstance(each, PromotePrimary)]
    return cluster_map, promotions


def fail_over(*, has_restarted: bool, keys_count: int) -> tuple[FailoverRecord, ClusterMap]:
    """Return the record of the failover after `lose_primary`, and the resulting map."""
    cluster_map, promotions = lose_primary(
        has_restarted=has_restarted, keys_count=keys_count, evicts_any_key=True
    )
    cluster_map, _rejected = apply_changes(cluster_map, promotions)
    [change] = (each.change for each in promotions if each.change)
    record = failover_record(change, cluster_map, Observation(unix_ms=clock.unix_ms()))
    [stored] = parse_failover_records([to_json_line(record)])
    return stored, cluster_map


@pytest.mark.parametrize("keys_count", [0, 5])
@pytest.mark.parametrize("has_restarted", [False, True])
def test_promotion_of_a_restarted_replica_is_reported(keys_count: int, *, has_restarted: bool) -> None:
    record, cluster_map = fail_over(has_restarted=has_restarted, keys_count=keys_count)
    is_emptied = has_restarted and not keys_count
    assert ("no keys left" in describe_failover(record)) is is_emptied
    assert bool(describe_emptied_shards([record])) is is_emptied
    listed = lossy_failovers([record], cluster_map, {LOST}, unix_ms=record.unix_ms)
    expected = [KeyspaceGaps(cluster_map.shards[0].slots)] if has_restarted else []
    assert [gaps_of(each) for each in listed] == expected


@pytest.mark.parametrize(
    ("lost_bytes", "expected"),
    [(0, []), (40, ["80 B of writes were lost"]), (None, ["writes may have been lost"])],
)
def test_losses_are_summarized_for_a_day(lost_bytes: int | None, expected: list[str]) -> None:
    record = attrs.evolve(fail_over(has_restarted=False, keys_count=5)[0], lost_bytes=lost_bytes)
    old = attrs.evolve(record, unix_ms=record.unix_ms - LOSS_REPORT_WINDOW_MS - 1)
    assert [each.partition(" in a ")[0] for each in describe_recent_losses([old, record, record])] == expected
    assert not describe_recent_losses([old])


def test_empty_primary_with_all_writes_has_lost_nothing() -> None:
    record, cluster_map = fail_over(has_restarted=True, keys_count=0)
    record = attrs.evolve(record, lost_bytes=0)
    assert not describe_emptied_shards([record])
    assert not lossy_failovers([record], cluster_map, {LOST}, unix_ms=record.unix_ms)


def test_recover_lists_only_the_failovers_during_the_absence_of_the_host() -> None:
    record, cluster_map = fail_over(has_restarted=True, keys_count=0)
    before_the_loss = attrs.evolve(record, map_version=0)
    compared_all = attrs.evolve(record, offsets=dict.fromkeys(cluster_map.display_names_by_id.values(), 0))
    later_ms = record.unix_ms + 2 * LOSS_REPORT_WINDOW_MS
    failovers = [before_the_loss, compared_all, record]
    assert lossy_failovers(failovers, cluster_map, {LOST}, unix_ms=later_ms) == [record]


def test_loss_of_a_port_is_restored_by_its_number() -> None:
    record, _cluster_map = fail_over(has_restarted=True, keys_count=0)
    gaps = gaps_of(attrs.evolve(record, slots="port 6379")) | gaps_of(attrs.evolve(record, slots="0-5 9"))
    assert gaps.restore_command == "restore BACKUP --lost-slots 0-5,9 --lost-port 6379"


@pytest.mark.parametrize("has_restarted", [False, True])
def test_replica_with_only_its_files_is_not_promoted_without_its_primary(*, has_restarted: bool) -> None:
    *_, promotions = lose_primary(has_restarted=has_restarted, keys_count=5, written_unix_ms=1)
    assert bool(promotions) is not has_restarted


def test_replica_without_persistence_does_not_wait_for_the_files_of_its_primary() -> None:
    *_, promotions = lose_primary(has_restarted=True, keys_count=5, written_unix_ms=1, is_memory_only=True)
    assert promotions


def test_recover_omits_a_primary_that_restarted_from_its_own_files() -> None:
    record, cluster_map = fail_over(has_restarted=True, keys_count=5)
    record = attrs.evolve(record, before_id=record.after_id)
    assert not lossy_failovers([record], cluster_map, {LOST}, unix_ms=record.unix_ms)


def test_only_a_new_host_at_the_address_of_the_primary_replaces_its_disk() -> None:
    cluster_map = two_host_cluster_map()
    shard, lost = cluster_map.shards[0], attrs.evolve(cluster_map.hosts_by_id[LOST], bus_port=17_000)
    [other] = (each for each in cluster_map.hosts if each.host_id != LOST)
    new, renumbered = (attrs.evolve(lost, host_id=each) for each in ("9" * 40, other.host_id))
    for hosts, expected in (
        ((lost, other), False),
        ((lost, other, new), True),
        ((new, lost, other), False),
        ((lost, renumbered), False),
    ):
        assert (
            shard.primary_id in nodes_with_lost_data(attrs.evolve(cluster_map, hosts=hosts), shard)
        ) is expected
