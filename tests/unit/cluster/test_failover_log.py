"""The failover log in the cluster map stays small, and travels as deltas."""

import attrs
from unit.cluster.plans import HOST_ID
from unit.cluster.test_history import fail_over

from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.consensus.recovery import state_without_lost_hosts
from pycluster.cluster.history.record import logged_records
from pycluster.cluster.history.recorder import FailoverRecorder
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.delta import apply_delta, compute_delta
from pycluster.cluster.map.failover_log import LOG_BYTES_MAX, NO_FAILOVER_LOG, LogEntry
from pycluster.cluster.wire import to_plain

_CHANGE, MAP = fail_over()
ENTRY = MAP.failover_log.entries[-1]


def with_entries(cluster_map: ClusterMap, count: int, data: bytes = ENTRY.data) -> ClusterMap:
    log, version = cluster_map.failover_log, cluster_map.version + 1
    for _ in range(count):
        log = log.append(LogEntry(version=version, coordinator_id=HOST_ID, data=data))
    return attrs.evolve(cluster_map, version=version, failover_log=log)


def test_log_keeps_all_records_of_a_version_and_then_shrinks_to_its_limit() -> None:
    large = with_entries(MAP, 500)
    assert len(large.failover_log.entries) == 500
    log = with_entries(large, 1).failover_log
    assert log.last_seq == MAP.failover_log.last_seq + 501
    assert 32 * len(ENTRY.data) <= sum(len(each.data) for each in log.entries) <= LOG_BYTES_MAX


def test_delta_carries_only_the_new_records() -> None:
    full = with_entries(with_entries(MAP, 100), 1)
    without_log = attrs.evolve(full, failover_log=NO_FAILOVER_LOG)
    for older, newer, count in (
        (full, with_entries(full, 16), 16),
        (full, with_entries(full, 100), 100),
        (full, without_log, 0),
        (without_log, with_entries(without_log, 1), 1),
    ):
        delta = compute_delta(older, newer)
        assert delta.failover_log is not None
        assert len(delta.failover_log.added.entries) == count
        assert apply_delta(older, delta) == newer
    assert "failover_log" not in to_plain(compute_delta(full, with_entries(full, 0)))
    assert "failover_log" not in to_plain(without_log)
    assert apply_delta(without_log, compute_delta(full, with_entries(full, 1))) is None


def test_invalid_entry_is_omitted() -> None:
    cluster_map = with_entries(with_entries(MAP, 1, b"not compressed"), 1)
    assert [each.seq for each in logged_records(cluster_map, HOST_ID)] == [1, 2, 3, 4, 6]


def test_record_is_written_although_recover_has_reused_its_number() -> None:
    recorder = FailoverRecorder("b" * 40, with_entries(MAP, 1))
    last_seq = recorder.take_committed()[-1].record.seq
    recovered = state_without_lost_hosts(initial_state(MAP, HOST_ID), ()).committed_map
    recorder.handle_cluster_map(with_entries(recovered, 1))
    assert [each.record.seq for each in recorder.take_committed()] == [last_seq]
