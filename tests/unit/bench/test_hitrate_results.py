"""Presentation of hit rate results."""

from pathlib import Path

import pytest
from click.testing import CliRunner
from rich.console import Console

from pycluster.bench.hitrate import command
from pycluster.bench.hitrate.command import main
from pycluster.bench.hitrate.replay import ServerCache
from pycluster.bench.hitrate.results import ReplayResult, build_table


def test_mean_covers_only_traces_replayed_by_all_caches() -> None:
    rows = [
        ReplayResult("one", 1_000, {"ours": 10.0, "theirs": 20.0}),
        ReplayResult("two", 1_000, {"ours": 30.0, "theirs": 50.0}),
        ReplayResult("sizes", 1_000, {"ours": 90.0}),
    ]
    console = Console(width=80)
    with console.capture() as capture:
        console.print(build_table(rows, ["ours", "theirs"]))
    lines = [line.split() for line in capture.get().splitlines()]
    assert lines[-2:] == [["sizes", "1,000", "90.0", "-"], ["mean", "20.0", "35.0"]]


def test_unsupported_image_format_is_rejected_before_replay() -> None:
    result = CliRunner().invoke(main, ["--picture", "rates.txt"])
    assert result.exit_code == 2
    assert "--picture must be an .svg or .png file" in result.output


def test_trace_option_selects_traces_and_rejects_unknown_names(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ServerCache, "count_hits", lambda *_: 1)
    monkeypatch.setattr(command, "_QUICK_SCALE", 0.01)
    options = ["--quick", "--only", "allkeys-s3fifo", "--trace"]
    _, *rows = CliRunner().invoke(main, [*options, "small-new"]).output.splitlines()
    assert [row.split()[0] for row in rows] == ["small-new", "mean"]
    rejected = CliRunner().invoke(main, [*options, "small"])
    assert rejected.exit_code == 2
    assert "unknown trace 'small'; choose from zipf-0.7" in rejected.output


@pytest.mark.parametrize("part", ["s3fifo", "s3-fifo"])
def test_cache_filter_matches_spelling_variants(
    part: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    for kind in {type(cache) for cache in command.CACHES}:
        monkeypatch.setattr(kind, "missing_dependency", lambda _self: "")
        monkeypatch.setattr(kind, "count_hits", lambda *_: 1)
    (tmp_path / "tiny").write_text("a\nb\na\n")
    head, *rows = CliRunner().invoke(main, [str(tmp_path / "tiny"), "--only", part]).output.splitlines()
    assert "S3-FIFO" in head
    assert "s3fifo" in head
    assert len(rows) == 2, "expected one row for the trace and one for the mean"
