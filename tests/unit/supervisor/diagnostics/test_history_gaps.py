"""A change of primary without a record is reported as a gap in the history."""

from itertools import combinations
from pathlib import Path

import attrs
from unit.cluster.one_host import HostHarness
from unit.cluster.test_history import OBSERVED, fail_over
from unit.supervisor.monitoring.test_table import PRIMARY

from pycluster.cluster.consensus.persistent_state import initial_state
from pycluster.cluster.history.record import FailoverRecord, failover_record
from pycluster.cluster.map.failover_log import NO_FAILOVER_LOG
from pycluster.runtime import clock
from pycluster.shared_state.initial_state import STATE_FILE_NAME
from pycluster.shared_state.state_file import StateFile
from pycluster.supervisor.diagnostics.history import describe_removed_shard_losses, with_history
from pycluster.supervisor.diagnostics.history_gaps import (
    collect_gaps,
    collect_recent_history,
    find_gaps,
    find_recent_gaps,
)
from pycluster.supervisor.directory.layout import ClusterDirectory

CHANGE, LOGGED_MAP = fail_over()
MAP = attrs.evolve(LOGGED_MAP, failover_log=NO_FAILOVER_LOG)
LAST = attrs.evolve(failover_record(CHANGE, MAP, OBSERVED), unix_ms=3_000)
FIRST = attrs.evolve(LAST, unix_ms=1_000, map_version=0, before_run_id="rotated away", after_run_id="first")
SECOND = attrs.evolve(
    FIRST, unix_ms=2_000, map_version=1, before_run_id="first", after_run_id=LAST.before_run_id
)
CHAIN = (FIRST, SECOND, LAST)


def gap_count(*records: FailoverRecord) -> int:
    return len(find_gaps(records, MAP))


def numbered(*seqs: int, log_id: str = LOGGED_MAP.failover_log.log_id) -> list[FailoverRecord]:
    return [attrs.evolve(LAST, log_id=log_id, seq=seq, unix_ms=seq, map_version=seq) for seq in seqs]


def test_every_missing_sequence_number_is_a_gap() -> None:
    gaps = find_gaps(numbered(3, 4, 4, 7), LOGGED_MAP)
    assert [gap.seqs for gap in gaps] == [range(1, 3), range(5, 7)]
    assert gaps[1].text.startswith("records are missing: 2 promotions before ")


def test_numbers_of_another_log_do_not_fill_a_gap() -> None:
    records = [*numbered(1, 2, 3, log_id="rebuilt"), *numbered(1, 3)]
    assert [gap.seqs for gap in find_gaps(records, LOGGED_MAP) if gap.seqs] == [range(2, 3)]


def test_status_reports_only_a_gap_that_may_hide_a_recent_loss() -> None:
    def count(*, loss_unix_ms: int, since_unix_ms: int) -> int:
        log = attrs.evolve(LOGGED_MAP.failover_log, last_loss_unix_ms=loss_unix_ms)
        return len(find_recent_gaps(numbered(1, 7), attrs.evolve(MAP, failover_log=log), since_unix_ms))

    assert count(loss_unix_ms=5, since_unix_ms=4) == 1
    assert count(loss_unix_ms=3, since_unix_ms=4) == count(loss_unix_ms=9, since_unix_ms=8) == 0


def test_host_with_only_the_map_reports_its_records_and_the_gap(tmp_path: Path) -> None:
    world = HostHarness(cluster_map=MAP)
    world.host.failovers.observe = lambda _change: attrs.evolve(OBSERVED, unix_ms=clock.unix_ms())
    for index in range(6):
        world.start(index, run=2, offset=10)
    log = world.host.cluster_map.failover_log
    trimmed = attrs.evolve(world.host.cluster_map, failover_log=attrs.evolve(log, entries=log.entries[1:]))
    StateFile(tmp_path / STATE_FILE_NAME).save(initial_state(trimmed, world.host.host_id))
    history, _cluster_map = collect_recent_history(ClusterDirectory(tmp_path))
    assert [each.seq for each in history.failovers] == [2, 3]
    for [line] in (history.missing, collect_gaps(ClusterDirectory(tmp_path), with_doubts=True)):
        assert line.startswith("records are missing: 1 promotion before ")


def test_without_a_log_every_missing_record_after_the_oldest_is_a_gap() -> None:
    for count in range(len(CHAIN) + 1):
        for records in combinations(CHAIN, count):
            assert gap_count(*records) == (records != CHAIN[len(CHAIN) - count :]), records


def test_clock_skew_between_hosts_is_not_a_gap() -> None:
    assert gap_count(attrs.evolve(LAST, unix_ms=0), FIRST, SECOND) == 0


def test_record_that_is_newer_than_the_map_is_not_a_gap() -> None:
    assert gap_count(attrs.evolve(FIRST, map_version=MAP.version + 1)) == 0


def test_record_of_an_earlier_release_may_fill_only_an_earlier_gap() -> None:
    unlinked = attrs.evolve(SECOND, shard_id="", map_version=0, before_run_id="", after_run_id="")
    assert gap_count(FIRST, unlinked, LAST) == 0
    assert gap_count(attrs.evolve(unlinked, unix_ms=0), FIRST, LAST) == 1


def test_earlier_promotion_is_not_shown_if_the_latest_record_is_missing() -> None:
    for record, expected in ((FIRST, None), (LAST, LAST.unix_ms)):
        [node] = with_history([PRIMARY], [attrs.evolve(record, after=PRIMARY.name)], MAP)
        assert node.leads_since_unix_ms == expected


def test_loss_carries_over_if_the_old_primary_was_removed() -> None:
    lossy = attrs.evolve(SECOND, unix_ms=clock.unix_ms(), lost_bytes=5)
    recovered = attrs.evolve(LAST, unix_ms=clock.unix_ms(), before=None, after=PRIMARY.name, lost_bytes=None)
    [node] = with_history([PRIMARY], [lossy, recovered], MAP)
    assert node.lost_bytes == 5


def test_recent_loss_of_a_removed_shard_is_reported() -> None:
    lossy = attrs.evolve(LAST, unix_ms=clock.unix_ms(), lost_bytes=5)
    removed = attrs.evolve(lossy, shard_id="9" * 40)
    [text] = describe_removed_shard_losses([removed], MAP)
    assert text.startswith(f"the removed shard of {LAST.slots} may have lost writes")
    unreported = [lossy, attrs.evolve(removed, unix_ms=0), attrs.evolve(removed, lost_bytes=0)]
    assert describe_removed_shard_losses(unreported, MAP) == ()
