"""The records in the side files of release 0.5.0 are moved to the history once."""

import json

import attrs
import pytest
from unit.supervisor.diagnostics.test_history_gaps import FIRST, LAST, MAP, SECOND

from pycluster.cluster.history.record import to_json_line
from pycluster.shared_state.history import HISTORY_FILE_NAME, HistoryFile, read_history
from pycluster.shared_state.history_text import describe_failover
from pycluster.shared_state.migrations.history_side_files import migrate_side_files, without_refuted_changes
from pycluster.supervisor.diagnostics.history import collect_history
from pycluster.supervisor.directory.layout import ClusterDirectory

SHARD = MAP.shards_by_id[LAST.shard_id]
MARKER = attrs.evolve(LAST, reason="marker", map_version=0)


def write_side_files(folder):
    (folder / "history.pending").write_text(to_json_line(SECOND) + to_json_line(LAST))
    (folder / "history.replica").write_text("".join(map(to_json_line, (FIRST, SECOND, MARKER))))


def test_side_files_are_read_until_they_are_migrated_once(tmp_path):
    history, finished = HistoryFile(tmp_path / HISTORY_FILE_NAME), attrs.evolve(SECOND, first_write_ms=7)
    history.append(finished)
    expected = [attrs.evolve(FIRST, is_replicated=True), finished, LAST]
    # The second round is a migration that was interrupted before it removed the files.
    for _ in range(2):
        write_side_files(tmp_path)
        assert list(collect_history(ClusterDirectory(tmp_path), bytes_max=100_000).failovers) == expected
        migrate_side_files(tmp_path, MAP)
        assert read_history(history.path) == expected
        assert {each.name for each in tmp_path.iterdir()} == {HISTORY_FILE_NAME, f"{HISTORY_FILE_NAME}.1"}


def test_side_files_are_kept_if_the_history_cannot_be_written(tmp_path, monkeypatch):
    write_side_files(tmp_path)
    monkeypatch.setattr(HistoryFile, "append", lambda _self, _line: False)
    migrate_side_files(tmp_path, MAP)
    assert {each.name for each in tmp_path.iterdir()} == {"history.pending", "history.replica"}


@pytest.mark.parametrize(
    ("version_step", "run_id", "epoch_step", "expected"),
    [
        (0, SHARD.primary_run_id, 0, [False]),
        (-1, "9" * 40, -1, [True]),
        (1, "9" * 40, 1, [True]),
        (-1, "9" * 40, 1, []),
        (0, "9" * 40, 0, []),
    ],
    ids=["committed", "changed again", "undecided", "never replaced", "another proposal won"],
)
def test_proposal_is_migrated_unless_the_map_refutes_it(tmp_path, version_step, run_id, epoch_step, expected):
    proposal = {
        "version": MAP.version + version_step,
        "shard_id": SHARD.shard_id,
        "run_id": run_id,
        "config_epoch": SHARD.config_epoch + epoch_step,
        "record": json.loads(to_json_line(LAST)),
    }
    (tmp_path / "history.proposed").write_text(f"{json.dumps(proposal)}\n{{torn")
    migrate_side_files(tmp_path, MAP)
    records = read_history(tmp_path / HISTORY_FILE_NAME)
    assert ["commit unconfirmed" in describe_failover(each) for each in records] == expected


@pytest.mark.parametrize(("next_old_primary", "is_kept"), [("a", False), ("b", True), ("other shard", True)])
def test_unconfirmed_change_is_hidden_only_if_a_later_record_refutes_it(next_old_primary, is_kept):
    unconfirmed = attrs.evolve(FIRST, before_id="a", after_id="b", is_unconfirmed=True)
    later = attrs.evolve(FIRST, before_id=next_old_primary, after_id="c")
    assert without_refuted_changes([unconfirmed, later]) == [*[unconfirmed] * is_kept, later]
