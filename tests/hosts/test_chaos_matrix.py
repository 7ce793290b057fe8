"""Selected cells of `pycluster chaos --matrix`, on several hosts if this machine permits them."""

import re
import subprocess

import attrs
import pytest
from support.command_line import pycluster
from support.tiers import SEED

from pycluster.chaos.matrix.cells import Cell, Result, Status
from pycluster.chaos.matrix.database import postgres_problem
from pycluster.chaos.matrix.deployments import Capabilities, probe_capabilities
from pycluster.chaos.matrix.events import EVENTS
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.runner import exclusion, run_matrix
from pycluster.chaos.matrix.selection import Selection
from pycluster.chaos.matrix.workloads.postgres import FollowedRows

needs_postgres = pytest.mark.skipif(bool(postgres_problem()), reason=postgres_problem())

CLIENT_LIMIT_EVENTS = ("maxclients", "descriptors")
SHORT_EVENTS = [
    f"crash-{each}" for each in ("primary", "replica", "bus", "proxy", "supervisor", "fork-server")
]
"""Events that also run on a single host, and that allow errors, so that a busy machine cannot fail them."""


def _run_matrix(*args: str) -> int:
    """Run a part of the matrix, assert that no cell fails, and return the number of cells that passed."""
    argv = [*pycluster(), "chaos", "--matrix", *args]
    # Linux divides CPU time among sessions, so the runner must not share the session of all test workers.
    run = subprocess.run(argv, capture_output=True, text=True, check=False, start_new_session=True)
    assert (run.returncode, run.stderr) == (0, ""), run.stdout
    counts = re.search(r"^(\d+) passed, 0 violated, 0 inconclusive, ", run.stdout, re.MULTILINE)
    assert counts is not None, run.stdout
    return int(counts[1])


def _run_cell(cell: str) -> Result:
    """Run one cell on a single host, with this process as the runner."""
    capabilities = Capabilities(no_hosts="unused", no_disks="unused")
    [(_event, results)] = run_matrix(Selection.parse_cell(cell), capabilities, seed=0)
    [result] = results.values()
    return result


@pytest.mark.timeout(600)
@pytest.mark.gate_cases("crash-primary-cache")
@pytest.mark.parametrize(
    ("event", "ports"), [("crash-primary", "cache"), *((event, "*") for event in SHORT_EVENTS)]
)
def test_crash_violates_no_invariant(event: str, ports: str) -> None:
    capabilities = probe_capabilities(single_host=False)
    cells = Selection.parse("", ports, event).cells(event)
    applicable = [cell for cell in cells if exclusion(cell, capabilities) is None]
    assert _run_matrix("--events", event, "--ports", ports, "--seed", str(SEED)) == len(applicable) > 0


@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "event", ["acknowledged-container-early-stop", "reboot-late-interface", "reboot-clock-behind"]
)
def test_history_is_linearizable_through_faults_at_startup(event: str) -> None:
    cell = Cell("registers", Port.REDIS, event)
    if skipped := exclusion(cell, probe_capabilities(single_host=False)):
        pytest.skip(skipped.reason)
    assert _run_matrix("--cell", str(cell)) == 1


@pytest.mark.extended
@pytest.mark.timeout(600)
@pytest.mark.parametrize(
    "event",
    [
        "readme-cache-1-power-cut",
        "readme-store-1-full-disk+crash",
        "readme-store-1-lag+crash-primary",
        "readme-store-1-random-crashes",
        "readme-store-3-partition",
        "readme-cache-3-lag+crash-host",
        "readme-cache-3-restart-rolling",
    ],
)
def test_default_settings_keep_jobs_locks_and_deletions(event: str) -> None:
    if skipped := exclusion(Cell("backlog", Port.REDIS, event), probe_capabilities(single_host=False)):
        pytest.skip(skipped.reason)
    assert _run_matrix("--events", event) >= 3


@pytest.mark.extended("each event lasts four node timeouts")
@pytest.mark.timeout(600)
@pytest.mark.parametrize("event", ["throttled-processes", "slow-replica", "slow-fsync", "stalled-disk"])
def test_slowness_only_delays_writes(event: str) -> None:
    cell = Cell("registers", Port.REDIS, event)
    if skipped := exclusion(cell, probe_capabilities(single_host=False)):
        pytest.skip(skipped.reason)
    assert _run_matrix("--cell", str(cell)) == 1


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_full_ports_violate_no_invariant() -> None:
    assert _run_matrix("--events", ",".join(CLIENT_LIMIT_EVENTS)) > 100


@pytest.mark.extended("test_crash_violates_no_invariant")
def test_single_host_survives_a_crash_and_a_full_cache() -> None:
    assert _run_matrix("--single-host", "--events", "crash-primary+supervisor,full-cache") > 100


@pytest.mark.extended("resident_memory_stays_near_the_limit_while_contents_change in the engine's tests")
@pytest.mark.timeout(600)
def test_resident_memory_stays_near_maxmemory_when_value_sizes_shift() -> None:
    assert _run_matrix("--single-host", "--workloads", "counters", "--events", "shift-sizes") >= 6


@pytest.mark.extended("test_promotion_after_a_full_sync_keeps_every_key")
@pytest.mark.timeout(600)
def test_cache_that_fits_only_when_compressed_keeps_every_key() -> None:
    events = "compressed-crash-primary+replica,compressed-backup"
    assert _run_matrix("--single-host", "--ports", "node", "--events", events) == 2


@pytest.mark.extended("the control of the preceding test, which is also extended")
def test_same_cache_loses_keys_without_compression(monkeypatch: pytest.MonkeyPatch) -> None:
    """The control: the records must exceed `maxmemory` unless they are compressed."""
    name = "compressed-restart-primary"
    event = EVENTS[name]
    profile = attrs.evolve(event.profile, options=(*event.profile.options, "--value-compression", "no"))
    monkeypatch.setitem(EVENTS, name, attrs.evolve(event, act=lambda _stage: None, profile=profile))
    result = _run_cell(f"compressed/node/{name}")
    assert result.status is Status.VIOLATED
    assert "is missing" in result.reason


@pytest.mark.extended
@pytest.mark.timeout(600)
def test_full_sync_adds_little_memory_to_a_full_cache() -> None:
    if problem := probe_capabilities(single_host=False).no_storage:
        pytest.skip(problem)
    assert _run_matrix("--cell", "memory/cache/memory-resync") == 1


@pytest.mark.extended("the tests of a suspended follower, a switchover and a new partition in postgres/")
@needs_postgres
@pytest.mark.timeout(600)
def test_followed_rows_stay_fresh_through_faults_of_the_follower_and_the_database() -> None:
    events = "suspend-follower,failover-database,migrate-database,restore-missing"
    assert _run_matrix("--single-host", "--workloads", "postgres", "--ports", "node", "--events", events) == 4


@pytest.mark.extended("test_calls_run_their_loader_once_the_lease_is_older_than_max_lag")
@needs_postgres
def test_followed_rows_are_stale_if_leases_do_not_expire(monkeypatch: pytest.MonkeyPatch) -> None:
    """The control: readers accept a lease of any age, so a suspended follower must cause a violation."""
    monkeypatch.setattr(FollowedRows, "client_max_lag_s", 86_400)
    result = _run_cell("postgres/node/suspend-follower")
    assert result.status is Status.VIOLATED
    assert "after max_lag had passed since the commit" in result.reason
