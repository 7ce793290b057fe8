"""The failover history file and its human-readable format."""

import json

import attrs
from unit.cluster.one_host import HostHarness
from unit.cluster.plans import run_id

from pycluster.cli.commands.history import format_failover, is_new_spare
from pycluster.cluster.history.record import Observation, failover_record, with_commit_time
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.map.primary_change import PrimaryChange
from pycluster.shared_state.history import (
    HISTORY_FILE_NAME,
    LEGACY_HISTORY_FILE_NAME,
    HistoryFile,
    parse_failover_records,
    read_history,
    read_recent_history_lines,
)

OBSERVED = Observation(exit_reason="exited", command="debug")


def fail_over() -> tuple[PrimaryChange, ClusterMap]:
    """Kill a primary and let its replica be promoted; return the primary change and the cluster map."""
    world = HostHarness()
    world.start_all()
    world.host.failovers.take_committed()
    version = world.shard().entry_version
    world.exit_node(0, offset=19)
    world.now_ms += 5
    world.report_state(3, fence_version=version, offset=12)
    (change,) = (each.change for each in world.host.failovers.take_committed())
    assert change is not None
    return change, world.host.cluster_map


def test_only_the_first_primary_of_a_shard_without_data_is_a_new_spare():
    record = failover_record(*fail_over(), OBSERVED)
    assert is_new_spare(attrs.evolve(record, before=None, slots="no slots"))
    assert not is_new_spare(attrs.evolve(record, before=None))
    assert not is_new_spare(attrs.evolve(record, slots="no slots"))


def test_failover_record_has_the_reason_offsets_and_timings():
    change, cluster_map = fail_over()
    assert change.old_primary is not None
    assert (change.old_primary.run_id, change.new_primary.run_id, change.is_planned) == (
        run_id(0),
        run_id(3),
        False,
    )
    record = failover_record(change, cluster_map, OBSERVED)
    assert (record.before, record.after, record.slots, record.offsets) == (
        "node-0",
        "node-3",
        "0-5460",
        {"node-3": 12},
    )
    assert record.decided_ms == 5
    assert format_failover(record).endswith("after 5 ms; waited 5 ms for the replication offsets of node-3")
    text = format_failover(with_commit_time(record, 9))
    assert text.endswith(
        "0-5460  node-0 -> node-3: exited in DEBUG, 7 B lost; elected after 5 ms, committed after 9 ms; "
        "waited 5 ms for the replication offsets of node-3, 4 ms for a quorum to commit the change"
    )


def test_record_without_waits_or_a_known_loss_is_read():
    line = (
        '{"unix_ms": 1, "slots": "0-5", "reason": "not heard", "before": "7000", "after": "7001", '
        '"offsets": {}, "lost_bytes": null, "decided_ms": 2, "counted_ms": 3}'
    )
    (record,) = parse_failover_records([line])
    assert format_failover(record).endswith(
        "7000 -> 7001: not heard, loss unknown; elected after 2 ms, committed after 3 ms"
    )


def test_recent_lines_continue_in_the_rotated_file(tmp_path):
    path = tmp_path / HISTORY_FILE_NAME
    path.with_name(f"{HISTORY_FILE_NAME}.1").write_text("first\nsecond\n")
    path.write_text("third\n")
    assert read_recent_history_lines(path, 100) == ["first", "second", "third"]
    assert read_recent_history_lines(path, 15) == ["second", "third"]


def test_nodes_with_the_same_name_on_different_hosts_are_shown_by_address():
    change, cluster_map = fail_over()
    other = HostRecord(host_id="b" * 40)
    moved = attrs.evolve(
        cluster_map.members[3], name="node-0", host="10.0.0.2", port=7000, host_id=other.host_id
    )
    members = tuple(moved if each.node_id == moved.node_id else each for each in cluster_map.members)
    record = failover_record(
        change, attrs.evolve(cluster_map, hosts=(*cluster_map.hosts, other), members=members), OBSERVED
    )
    assert (record.before, record.after) == ("node-0", "node-0")
    assert "127.0.0.1:7000 -> 10.0.0.2:7000: exited" in format_failover(record)
    assert record.offsets == {"10.0.0.2:7000": 12}


def test_full_cluster_restart_is_recorded_as_a_startup():
    world = HostHarness()
    world.start_all()
    restarted = HostHarness(cluster_map=world.host.cluster_map)
    for index in range(6):
        restarted.start(index, run=2, replication_id="first", offset=10)
    changes = [each.change for each in restarted.host.failovers.take_committed() if each.change]
    assert len(changes) == 3
    for change in changes:
        assert change.old_primary is not None
        assert failover_record(change, restarted.host.cluster_map, Observation()).reason == "started"
        other = attrs.evolve(change, old_primary=attrs.evolve(change.old_primary, node_id="f" * 40))
        assert failover_record(other, restarted.host.cluster_map, Observation()).reason == "stopped"


def test_failover_from_a_fenced_host_is_recorded_as_unreachable():
    change, cluster_map = fail_over()
    assert failover_record(change, cluster_map, Observation()).reason == "exited"
    fenced = attrs.evolve(cluster_map, hosts=(attrs.evolve(cluster_map.hosts[0], is_fenced=True),))
    assert failover_record(change, fenced, Observation()).reason == "not heard"


def test_single_host_omits_the_fields_for_several_hosts(tmp_path):
    HistoryFile(tmp_path / HISTORY_FILE_NAME).append(failover_record(*fail_over(), OBSERVED))
    fields = json.loads((tmp_path / HISTORY_FILE_NAME).read_text())
    assert not fields.keys() & {"before_id", "after_id", "before_at", "after_at"}


def test_record_after_a_torn_line_is_readable(tmp_path):
    record, history = failover_record(*fail_over(), OBSERVED), HistoryFile(tmp_path / HISTORY_FILE_NAME)
    history.path.write_bytes(b'{"unix_ms": \0\0')
    history.append(record)
    assert read_history(history.path) == [record]


def test_truncated_last_record_is_skipped(tmp_path):
    record = failover_record(*fail_over(), OBSERVED)
    file = HistoryFile(tmp_path / HISTORY_FILE_NAME)
    file.append(record)
    file.append(record)
    with file.path.open("a") as raw:
        raw.write('{"unix_ms": 1')
    assert read_history(file.path) == [record, record]


def test_legacy_history_file_is_read_too(tmp_path):
    record = failover_record(*fail_over(), OBSERVED)
    earlier, later = attrs.evolve(record, unix_ms=1), attrs.evolve(record, unix_ms=2)
    HistoryFile(tmp_path / LEGACY_HISTORY_FILE_NAME).append(earlier)
    path = tmp_path / HISTORY_FILE_NAME
    assert read_history(path) == parse_failover_records(read_recent_history_lines(path, 10_000)) == [earlier]
    HistoryFile(path).append(later)
    assert (
        read_history(path)
        == parse_failover_records(read_recent_history_lines(path, 10_000))
        == [earlier, later]
    )
    assert parse_failover_records(read_recent_history_lines(path, len(path.read_bytes()))) == [later]
