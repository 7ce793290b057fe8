"""The chaos matrix's selection of cells, its verdicts and its report."""

from collections.abc import Callable
from contextlib import closing
from typing import Any

import pytest
from click.testing import CliRunner

from pycluster.chaos.matrix import load as load_module
from pycluster.chaos.matrix.cells import Cell, Result, Status
from pycluster.chaos.matrix.deployments import Capabilities
from pycluster.chaos.matrix.events import EVENTS
from pycluster.chaos.matrix.events.slowness import longest_gap_s
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.load import CellRun, Load
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.report import Table, describe_counts, describe_problems
from pycluster.chaos.matrix.runner import exclusion
from pycluster.chaos.matrix.selection import Selection
from pycluster.chaos.matrix.workloads import WORKLOADS
from pycluster.chaos.matrix.workloads.base import Circumstances, Workload
from pycluster.cli.commands.chaos import chaos
from pycluster.client import ClusterError
from pycluster.supervisor.errors import InputError

NO_DEPLOYMENT: Any = None


def result_of(errors: dict[str, Exception], before_wait: Callable[[str], None] = lambda _: None) -> Result:
    """Run a workload that raises the given error in each phase: before, after and verify."""
    phase = ["before"]

    class Scripted(Workload):
        pause_s = 0.001

        def prepare(self):
            pass

        def step(self):
            if phase[0] in errors:
                raise errors[phase[0]]

        def verify(self, circumstances):
            if "verify" in errors:
                raise errors["verify"]

    run = CellRun(Cell("scripted", Port.NODE, "none"), Scripted, NO_DEPLOYMENT, seed=0)
    with closing(Load([run])) as load:
        before_wait("before")
        load.start()
        phase[0] = "after"
        before_wait("after")
        load.require_progress(Status.VIOLATED, "no recovery")
        before_wait("verify")
        load.verify(Circumstances(is_planned=False))
    return run.result


def test_workload_that_progresses_and_verifies_passes():
    result = result_of({})
    assert result.status is Status.PASSED
    assert result.steps >= 2


@pytest.mark.parametrize("phase", ["before", "after", "verify"])
@pytest.mark.parametrize("error", [ViolationError("lost"), KeyError("lost")])
def test_violation_or_unexpected_exception_is_final(phase, error):
    result = result_of({phase: error})
    assert result.status is Status.VIOLATED
    assert "lost" in result.reason


@pytest.mark.parametrize(
    ("phase", "status"),
    [("before", Status.INCONCLUSIVE), ("after", Status.VIOLATED), ("verify", Status.VIOLATED)],
)
def test_persistent_errors_never_pass(phase, status, monkeypatch):
    def shorten_the_failing_wait(current: str) -> None:
        if current == phase:
            monkeypatch.setattr(load_module, "PROGRESS_TIMEOUT_S", 0.3)

    assert result_of({phase: ClusterError("down")}, shorten_the_failing_wait).status is status


def test_patterns_select_in_the_order_of_the_registries():
    selection = Selection.parse("locks, queues", "*proxy", "restart-pr*")
    assert selection.workloads == ["queues", "locks"]
    assert selection.ports == [Port.PROXY, Port.MEMCACHED_PROXY]
    assert selection.events == ["restart-primary", "restart-proxy"]


def test_every_cell_is_selected_by_its_name():
    for event in EVENTS:
        cell = Cell("queues", Port.PLAIN, event)
        selection = Selection.parse_cell(str(cell))
        assert [each for name in selection.events for each in selection.cells(name)] == [cell]


def test_sample_depends_only_on_the_seed():
    everything = Selection.parse("", "", "")
    assert len(everything.sample(3, seed=1).events) == 3
    assert everything.sample(3, seed=1) == everything.sample(3, seed=1) != everything.sample(3, seed=2)


def test_every_workload_and_every_event_has_a_cell_that_runs():
    everything = Selection.parse("", "", "")
    cells = [
        cell for event in EVENTS for cell in everything.cells(event) if not exclusion(cell, Capabilities())
    ]
    assert {cell.workload for cell in cells} == set(WORKLOADS)
    assert {cell.event for cell in cells} == set(EVENTS)
    assert {cell.port for cell in cells} == set(Port)


def test_cells_that_need_root_are_skipped_with_the_reason():
    limited = Capabilities(no_hosts="no hosts", no_disks="no disks")
    assert exclusion(Cell("locks", Port.RELAY, "crash-bus"), limited) == Result(Status.SKIPPED, "no hosts")
    assert exclusion(Cell("locks", Port.NODE, "crash-host"), limited) == Result(Status.SKIPPED, "no hosts")
    assert exclusion(Cell("locks", Port.NODE, "full-disk"), limited) == Result(Status.SKIPPED, "no disks")
    assert exclusion(Cell("locks", Port.PLAIN, "migration"), limited) == Result(Status.NOT_APPLICABLE)
    assert exclusion(Cell("locks", Port.NODE, "migration"), limited) is None


@pytest.mark.parametrize(
    ("times_s", "gap_s"), [([], 16), ([9, 11, 24, 25], 13), ([11, 12, 40], 14), ([15, 19, 23], 5)]
)
def test_outage_includes_the_start_and_the_end_of_the_fault(times_s, gap_s):
    assert longest_gap_s(times_s, 10, 26) == gap_s


def test_django_row_is_skipped_without_django():
    cell = Cell("django", Port.NODE, "crash-primary")
    assert exclusion(cell, Capabilities()) is None
    assert exclusion(cell, Capabilities(no_django="missing")) == Result(Status.SKIPPED, "missing")


def test_postgres_row_is_skipped_without_postgresql_and_alone_in_events_that_lose_writes():
    limited = Capabilities(no_postgres="missing")
    assert exclusion(Cell("postgres", Port.NODE, "crash-bus"), limited) == Result(Status.SKIPPED, "missing")
    assert exclusion(Cell("locks", Port.NODE, "crash-bus"), limited) is None
    assert exclusion(Cell("locks", Port.NODE, "lossy-failover"), limited) == Result(Status.NOT_APPLICABLE)


def test_report_shows_each_port_and_groups_equal_problems():
    selection = Selection.parse("queues", "node,plain,relay,proxy", "backup")
    outcomes = [
        Result(Status.PASSED, steps=7),
        *[Result(Status.VIOLATED, "lost")] * 2,
        Result(Status.SKIPPED, "no root"),
    ]
    results = dict(zip(selection.cells("backup"), outcomes, strict=True))
    table = Table(selection)
    assert table.header()[-2:] == ["       queues", "       nprx"]
    assert table.row("backup", results, 5) == "backup .XXs     5 s, 7 steps, 0 errors"
    assert describe_problems(results) == ["violated: queues/plain/backup and 1 more: lost"]
    assert describe_counts(results) == [
        "skipped 1 cells: no root",
        "1 passed, 2 violated, 0 inconclusive, 0 not applicable, 1 skipped",
    ]


def test_report_shows_the_peak_memory_of_an_event():
    selection = Selection.parse_cell("memory/cache/memory-resync")
    results = dict.fromkeys(selection.cells("memory-resync"), Result(Status.PASSED, memory_peak=0.031))
    assert Table(selection).row("memory-resync", results, 5).endswith("0 errors, peak memory +3.1 %")


@pytest.mark.parametrize(
    ("args", "message"),
    [
        ("--sample 3", "--sample requires --matrix"),
        ("--matrix --seconds 5", "--seconds cannot be used with --matrix"),
        ("--matrix --events nothing", "unknown event nothing; choose from crash-primary, "),
        ("--matrix --cell queues", "a cell is WORKLOAD/PORT/EVENT"),
        ("--matrix --cell a/b/c --ports node", "--cell cannot be used with"),
    ],
)
def test_invalid_options_are_rejected_before_a_cluster_starts(args, message):
    error = CliRunner().invoke(chaos, args).exception
    assert isinstance(error, InputError)
    assert str(error).startswith(message)
