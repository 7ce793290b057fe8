"""Failover records outlive the host that wrote them, and `status` detects records that did not."""

from collections.abc import Collection
from pathlib import Path

import attrs
import trio
from unit.supervisor.test_history_gaps import CHAIN, FIRST, LAST, MAP, SECOND
from unit.supervisor.test_table import PRIMARY

from pycluster.bus.history_replication import history_sources
from pycluster.bus.requests.query_handler import HostQueryHandler
from pycluster.cluster.map.cluster_map import ClusterMap, HostRecord
from pycluster.cluster.messages.host_requests import HistoryReply, HistoryRequest
from pycluster.runtime import clock
from pycluster.shared_state.history import HISTORY_FILE_NAME, FailoverRecord, HistoryFile, to_json_line
from pycluster.shared_state.pending_history import PendingHistory
from pycluster.shared_state.replicated_history import (
    RECORDS_MAX,
    read_replicated,
    store_markers,
    store_replicated,
    with_address,
)
from pycluster.supervisor.diagnostics.history import (
    collect_history,
    describe_removed_shard_losses,
    with_history,
)
from pycluster.supervisor.diagnostics.history_gaps import find_gaps
from pycluster.supervisor.directory.layout import ClusterDirectory

HOSTS = tuple(
    HostRecord(host_id=host_id, bus_host=f"127.0.0.{number}", bus_port=7100)
    for number, host_id in enumerate([MAP.hosts[0].host_id, *(digit * 40 for digit in "cdef")], start=1)
)
A, B, C, D, E = (each.host_id for each in HOSTS)
SHARD = MAP.shards_by_id[LAST.shard_id]
HOSTS_MAP = attrs.evolve(MAP, hosts=HOSTS, voters=(A, B, C), previous_voters=(A, B, C))


def fetch(directory: Path, *, with_replicated: bool = True) -> tuple[str, ...]:
    handler = HostQueryHandler(A, directory, trio.lowlevel.checkpoint)
    request = HistoryRequest(host_id=A, bytes_max=100_000, with_replicated=with_replicated)
    reply = trio.run(handler.handle, request, None)
    assert isinstance(reply, HistoryReply)
    return reply.lines


def sources(previous: ClusterMap | None, own_id: str, failed: Collection[str] = ()) -> set[str]:
    return {each.host_id for each in history_sources(previous, HOSTS_MAP, own_id, failed)}


def test_finished_and_pending_records_reach_a_host_through_another_host(tmp_path: Path) -> None:
    origin, voter, survivor = (tmp_path / name for name in ("origin", "voter", "survivor"))
    for directory in (origin, voter, survivor):
        directory.mkdir()
    history = HistoryFile(origin / HISTORY_FILE_NAME)
    history.append(FIRST)
    PendingHistory(history).begin(SECOND)
    store_replicated(voter, fetch(origin), HOSTS[0])
    store_replicated(survivor, fetch(voter), HOSTS[1])
    failovers = collect_history(ClusterDirectory(survivor), bytes_max=100_000).failovers
    assert failovers == (with_address(FIRST, HOSTS[0]), with_address(SECOND, HOSTS[0]))
    # Earlier releases would count a replicated record twice.
    assert fetch(voter, with_replicated=False) == ()


def test_each_change_is_stored_once_with_its_most_complete_record(tmp_path: Path) -> None:
    unlinked = attrs.evolve(FIRST, shard_id="", before_run_id="", after_run_id="")
    pending, finished = attrs.evolve(LAST, first_write_ms=None), attrs.evolve(LAST, first_write_ms=7)
    for record in (attrs.evolve(pending, is_unconfirmed=True), unlinked, finished, pending, unlinked):
        store_replicated(tmp_path, [to_json_line(record)], HOSTS[0])
    assert read_replicated(tmp_path) == [with_address(each, HOSTS[0]) for each in (unlinked, finished)]


def test_only_the_newest_records_are_replicated(tmp_path: Path) -> None:
    records = [attrs.evolve(LAST, unix_ms=index, map_version=index) for index in range(RECORDS_MAX + 1)]
    store_replicated(tmp_path, map(to_json_line, records), HOSTS[0])
    assert [each.unix_ms for each in read_replicated(tmp_path)] == list(range(1, RECORDS_MAX + 1))


def test_records_are_fetched_only_after_a_relevant_change() -> None:
    assert sources(attrs.evolve(HOSTS_MAP, version=MAP.version + 1), B, failed={E}) == set()
    shards = tuple(attrs.evolve(each, primary_run_id="9" * 40) for each in MAP.shards)
    before_failover = attrs.evolve(HOSTS_MAP, shards=shards)
    assert sources(before_failover, B) == {A, C}
    assert sources(before_failover, B, failed={E}) == {A, C, E}


def test_non_voter_fetches_only_from_a_sole_voter() -> None:
    assert sources(None, D) == set()
    sole_voter = attrs.evolve(HOSTS_MAP, voters=(A,), previous_voters=(A,))
    assert history_sources(None, sole_voter, D) == [HOSTS[0]]


def test_voter_fetches_from_former_voters() -> None:
    assert sources(attrs.evolve(HOSTS_MAP, voters=(A, C, D)), B) == {A, C, D}
    assert sources(None, B) == {A, C, D, E}


def test_missing_oldest_records_are_a_gap_in_a_cluster_of_hosts() -> None:
    def gap_count(*records: FailoverRecord, since_unix_ms: int = 0) -> int:
        gaps = find_gaps(records, HOSTS_MAP, since_unix_ms=since_unix_ms)
        return sum(f" {SHARD.display_name} " in gap for gap in gaps)

    started = attrs.evolve(FIRST, before_run_id="")
    assert gap_count(started, SECOND, LAST) == 0
    assert gap_count() == gap_count(*CHAIN) == gap_count(started, LAST) == 1
    assert gap_count(*CHAIN, since_unix_ms=FIRST.unix_ms + 1) == 0
    assert gap_count(started, LAST, since_unix_ms=LAST.unix_ms) == 1
    assert gap_count(started, LAST, since_unix_ms=LAST.unix_ms + 1) == 0


def test_missing_records_of_a_removed_shard_are_a_gap(tmp_path: Path) -> None:
    voter, successor = tmp_path / "voter", tmp_path / "successor"
    voter.mkdir()
    successor.mkdir()
    earlier = attrs.evolve(SHARD, primary_run_id="9" * 40, config_epoch=0)
    store_markers(
        voter, attrs.evolve(MAP, shards=(earlier,), members=MAP.members_by_shard[SHARD.shard_id]), 1
    )
    store_markers(voter, MAP, LAST.unix_ms)
    store_replicated(successor, fetch(voter), HOSTS[0])
    history = collect_history(ClusterDirectory(successor), bytes_max=100_000)
    assert not history.failovers
    without_shards = attrs.evolve(HOSTS_MAP, shards=(), members=())
    [marker] = (each for each in history.markers if each.shard_id == SHARD.shard_id)

    def gaps(*records: FailoverRecord, since_unix_ms: int = 0) -> list[str]:
        return find_gaps(records, without_shards, [marker], since_unix_ms=since_unix_ms)

    started = attrs.evolve(FIRST, before_run_id="")
    assert gaps(started, SECOND, LAST) == gaps(since_unix_ms=LAST.unix_ms + 1) == []
    assert len(gaps(started, SECOND)) == len(gaps(SECOND, LAST)) == 1
    [gap] = gaps()
    assert "a removed shard" in gap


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
