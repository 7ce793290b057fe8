import shutil
from pathlib import Path
from typing import Any
from xml.etree import ElementTree

import attrs
import pytest
from click.testing import CliRunner, Result

from pycluster.bench import results_file
from pycluster.bench.definitions.report import HEADLINE_ROWS, REPORT_STAGES, SUMMARY_STAGES
from pycluster.bench.definitions.table import BENCHMARKS
from pycluster.bench.pages import PAGE, RESULTS, SUMMARIES
from pycluster.bench.publish import INPUTS, main
from pycluster.bench.results import Comparison, build_row_result
from pycluster.bench.servers import REPOSITORY_ROOT

COSTS = {"pycluster": 1.0, "valkey 9": 2.0, "redis-server 8": 1.6, "floor server": 0.8, "commit 1a2b": 0.9}
CHARTS = tuple(f"docs/images/{name}.svg" for name, summary in SUMMARIES.items() if summary.chart_title)
FILES = (*INPUTS, RESULTS, *CHARTS)


def save_run(path: Path, names: tuple[str, ...], **fields: Any) -> Path:
    """Save constant results for the rows. ``fields`` replace those of the comparison."""
    rows = tuple(
        build_row_result(work, *([{each.name: cost for each in work.figures}] * 6 for cost in COSTS.values()))
        for work in BENCHMARKS
        if work.name in names
    )
    subject, peer, *further = COSTS
    comparison = Comparison(
        subject=subject, peer=peer, further_peers=tuple(further), rounds=6, quick=False, rows=rows
    )
    results_file.save(attrs.evolve(comparison, **fields), path)
    return path


def run_publish(root: Path, *paths: Path) -> Result:
    """Publish the files into a copy of the documentation."""
    for name in FILES:
        if not (root / name).exists():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(REPOSITORY_ROOT / name, root / name)
    return CliRunner().invoke(main, [*map(str, paths), "--root", str(root)])


def publish(root: Path, names: tuple[str, ...], machine: str) -> str:
    """Publish constant results for the rows, and return the complete report."""
    result = run_publish(root, save_run(root / "results.json", names, machine=machine))
    assert result.exit_code == 0, result.output
    return (root / RESULTS).read_text()


def server_results(report: str) -> str:
    """Return the tables of the published runs. Tables in other sections use the same row names."""
    return report[report.index("## Server results") : report.index("## Hit rates")]


def test_generated_files_are_current(tmp_path: Path) -> None:
    assert run_publish(tmp_path).exit_code == 0
    outdated = [
        name for name in FILES if (tmp_path / name).read_text() != (REPOSITORY_ROOT / name).read_text()
    ]
    assert outdated == [], "run scripts/bench publish"


def test_commit_of_a_release_is_published_under_its_version(tmp_path: Path) -> None:
    peers = ("redis-server 8", "floor server", "commit 18d3e021")
    assert (
        run_publish(tmp_path, save_run(tmp_path / "run.json", HEADLINE_ROWS, further_peers=peers)).exit_code
        == 0
    )
    report = (tmp_path / RESULTS).read_text()
    assert "| Ratio to pycluster 0.4.0 |" in report
    assert "18d3e021" not in report


def test_headline_rows_print_the_goals_and_update_the_chart(tmp_path: Path) -> None:
    result = run_publish(tmp_path, save_run(tmp_path / "results.json", HEADLINE_ROWS))
    assert result.exit_code == 0, result.output
    assert "| Floor |" not in (tmp_path / RESULTS).read_text()
    goals = result.output
    assert "| `get-100-p16` | the floor server | 1.25x (1.25 to 1.25) | 1.35x | 1.2x | floor |" in goals
    assert "| the faster of Valkey and Redis | 0.62x (0.62 to 0.62) | 0.65x | 0.55x | floor |" in goals
    assert "is 1.25x without a pipeline, and 1.25x with" in (tmp_path / PAGE).read_text()
    assert "- **Missed:** `get-100-p16`, " in goals
    assert list(ElementTree.parse(tmp_path / CHARTS[0]).getroot().itertext()).count("0.50") == len(
        HEADLINE_ROWS
    )


def test_summary_replaces_every_generated_table_and_prints_no_speed_goals(tmp_path: Path) -> None:
    names = tuple(name for stage in SUMMARY_STAGES for name in stage.rows)
    path = save_run(tmp_path / "summary.json", names, machine="new machine", further_peers=())
    result = run_publish(tmp_path, path)
    assert result.exit_code == 0
    page = (tmp_path / PAGE).read_text()
    # `scripts/bench django` and `scripts/bench cached` generate the tables before this marker.
    page = page.partition("<!-- end: cached-functions -->")[2]
    assert page.count("Measured on") == page.count("new machine") == len(SUMMARIES) + 2
    assert f"| CPU per GET, one client | 2.00 us |{' 0.50x (0.50 to 0.50) |' * 4}\n" in page
    assert "omitted as noise" not in page
    assert "Except for" not in page
    assert "| Floor |" not in result.output


@pytest.mark.parametrize(("highest_cost", "is_shown"), [(2.0, True), (2.1, False)])
def test_ports_table_omits_a_row_with_one_noisy_ratio(
    tmp_path: Path, highest_cost: float, is_shown: bool
) -> None:
    work = next(each for each in BENCHMARKS if each.name == "ports-connect")
    laps = [{each.name: 1.0 for each in work.figures}] * 6
    row = build_row_result(work, [laps[0] | {"cpu per op, cache port": highest_cost}, *laps[1:]], laps)
    path = save_run(tmp_path / "run.json", (), rows=(row,), further_peers=(), subject="pycluster 99.0")
    assert run_publish(tmp_path, path).exit_code == 0
    table, _, note = (tmp_path / PAGE).read_text().partition("omitted as noise")
    assert ("Except for *CPU to connect, GET and close*: pycluster 99.0" in table) == is_shown
    assert ("CPU to connect, GET and close" in note) != is_shown
    assert "| `ports-connect` |" in (tmp_path / RESULTS).read_text()


def test_table_of_several_runs_has_one_caption(tmp_path: Path) -> None:
    names = tuple(name for stage in SUMMARY_STAGES for name in stage.rows)
    runs = {
        names: {"date": "2030-01-01", "machine": "first machine"},
        ("ports-memory",): {"date": "2030-01-02", "machine": "first machine"},
        ("ports-connect",): {"date": "2030-01-03", "machine": "second machine"},
    }
    for rows, fields in runs.items():
        assert run_publish(tmp_path, save_run(tmp_path / "run.json", rows, **fields)).exit_code == 0
    block = (tmp_path / PAGE).read_text().partition("<!-- end: ports -->")[0]
    assert block.rpartition("|")[2].strip() == (
        "pycluster. Measured on 2030-01-01 and 2030-01-02: first machine. "
        "Except for *CPU to connect, GET and close*: pycluster, 2030-01-03, second machine."
    )


def test_rows_that_a_run_lacks_stay_under_their_own_machine(tmp_path: Path) -> None:
    publish(tmp_path, ("sadd-p16", "set-always"), "first machine")
    page = publish(tmp_path, ("set-always",), "second machine")
    results = server_results(page)
    positions = [
        results.index(text) for text in ("second machine", "| `set-always`", "first machine", "| `sadd-p16`")
    ]
    assert positions == sorted(positions)
    assert results.count("| `set-always`") == 1
    assert publish(tmp_path, ("set-always",), "second machine") == page


def test_invalid_file_is_reported_in_one_line(tmp_path: Path) -> None:
    (tmp_path / "results.json").write_text("[]")
    result = CliRunner().invoke(main, [str(tmp_path / "results.json"), "--root", str(tmp_path)])
    assert result.exit_code == 1
    assert "is not the output of" in result.output


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"quick": True}, "without --quick"),
        ({"subject": "valkey 9"}, "without --subject"),
        ({"rows": ()}, "no rows"),
    ],
)
def test_unpublishable_run_changes_no_file(tmp_path: Path, fields: dict[str, Any], message: str) -> None:
    valid = save_run(tmp_path / "valid.json", HEADLINE_ROWS)
    result = run_publish(tmp_path, valid, save_run(tmp_path / "invalid.json", HEADLINE_ROWS, **fields))
    assert result.exit_code == 1
    assert message in result.output
    for name in FILES:
        assert (tmp_path / name).read_text() == (REPOSITORY_ROOT / name).read_text()


def test_files_published_together_keep_their_common_rows(tmp_path: Path) -> None:
    report_rows = tuple(name for stage in REPORT_STAGES for name in stage.rows)
    paths = (
        save_run(tmp_path / "report.json", report_rows, machine="first machine"),
        save_run(tmp_path / "other.json", (*HEADLINE_ROWS, "acknowledged-kill"), machine="second machine"),
    )
    assert run_publish(tmp_path, *paths).exit_code == 0
    page = (tmp_path / RESULTS).read_text()
    assert server_results(page).count("| `set-100-p1` |") == 2
    assert "first machine" in (tmp_path / PAGE).read_text()
    assert "| median gap, one replica (ms) | 1.00 (1.00 to 1.00) |" in page
    assert run_publish(tmp_path, *paths).exit_code == 0
    assert (tmp_path / RESULTS).read_text() == page
