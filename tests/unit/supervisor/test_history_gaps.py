"""A change of primary without a record is reported as a gap in the history."""

from itertools import combinations

import attrs
from unit.cluster.test_history import OBSERVED, fail_over

from pycluster.shared_state.history import FailoverRecord, failover_record
from pycluster.supervisor.diagnostics.history_gaps import find_doubts, find_gaps

CHANGE, MAP = fail_over()
LAST = attrs.evolve(failover_record(CHANGE, MAP, **OBSERVED), unix_ms=3_000)
FIRST = attrs.evolve(LAST, unix_ms=1_000, map_version=0, before_run_id="rotated away", after_run_id="first")
SECOND = attrs.evolve(
    FIRST, unix_ms=2_000, map_version=1, before_run_id="first", after_run_id=LAST.before_run_id
)
CHAIN = (FIRST, SECOND, LAST)


def gap_count(*records: FailoverRecord) -> int:
    return len(find_gaps(records, MAP))


def test_every_missing_record_after_the_oldest_is_a_gap() -> None:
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


def test_history_that_cannot_be_checked_is_doubted() -> None:
    one_shard = attrs.evolve(
        MAP,
        shards=(MAP.shards_by_id[LAST.shard_id],),
        members=MAP.members_by_shard[LAST.shard_id],
    )
    started = attrs.evolve(FIRST, before_run_id="")
    assert find_doubts([started, SECOND, LAST], one_shard) == []
    [truncated] = find_doubts([SECOND, LAST], one_shard)
    assert truncated.startswith("the oldest records are missing")
    unlinked = attrs.evolve(FIRST, shard_id="", map_version=0, before_run_id="", after_run_id="")
    [unchecked] = find_doubts([unlinked, SECOND, LAST], one_shard)
    assert "a release before 0.5.0" in unchecked
