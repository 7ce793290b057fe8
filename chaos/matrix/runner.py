"""Runs the selected cells, one event at a time."""

import random
from collections.abc import Generator, Iterator
from contextlib import ExitStack, closing, contextmanager, nullcontext
from fnmatch import fnmatchcase
from pathlib import Path

from pycluster.chaos.matrix.cells import Cell, Result, Status
from pycluster.chaos.matrix.database import SourceDatabase
from pycluster.chaos.matrix.deployments import FULL_MAXMEMORY_BYTES, Capabilities, Deployment, Profile, deploy
from pycluster.chaos.matrix.events import EVENTS
from pycluster.chaos.matrix.events.base import Event, NotCarriedOutError, Stage
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.load import CellRun, Load
from pycluster.chaos.matrix.peak_memory import watch_memory
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.processes import recovery_problems
from pycluster.chaos.matrix.report import describe_problems
from pycluster.chaos.matrix.selection import Selection
from pycluster.chaos.matrix.workloads import WORKLOADS
from pycluster.chaos.matrix.workloads.base import EXPLICIT_ERRORS, Circumstances
from pycluster.chaos.replicas.comparison import NotComparedError, ReplicaDiffersError, compare_cluster
from pycluster.chaos.timeline import RECOVERY_TIMEOUT_S, RecoveryTimeoutError
from pycluster.client import ClusterError
from pycluster.runtime.polling import poll
from pycluster.supervisor.errors import StartError, SupervisorError

HEALTH_INTERVAL_S = 0.15


def run_matrix(
    selection: Selection, capabilities: Capabilities, seed: int, logs: Path | None = None
) -> Generator[tuple[str, dict[Cell, Result]]]:
    """Yield each event with the results of its cells.

    A cluster is replaced if it has zones, has rebooted or has not recovered, or if the next event needs
    another profile. After an event with a violated or inconclusive cell, the logs are copied to ``logs``.

    Raises:
        SupervisorError: A cluster failed to start.
    """
    with ExitStack() as cluster:
        running: tuple[Profile, Deployment] | None = None
        for name in selection.events:
            event, cells = EVENTS[name], selection.cells(name)
            results = {cell: result for cell in cells if (result := exclusion(cell, capabilities))}
            if runnable := [cell for cell in cells if cell not in results]:
                if running is None or running[0] != event.profile:
                    cluster.close()
                    running = event.profile, cluster.enter_context(deploy(event.profile, capabilities))
                deployment = running[1]
                deployment.profile = event.profile
                needs_postgres = any(WORKLOADS[cell.workload].needs_postgres for cell in runnable)
                if needs_postgres and not hasattr(deployment, "database"):
                    deployment.database = cluster.enter_context(SourceDatabase())
                load = Load([CellRun(cell, WORKLOADS[cell.workload], deployment, seed) for cell in runnable])
                stage = Stage(deployment, load, random.Random(f"{seed} {name}"))
                if not _run_event(event, stage) or event.profile.zones or event.reboots:
                    running = None
                results |= load.results
                if logs is not None and any(results[cell].status is not Status.PASSED for cell in runnable):
                    deployment.copy_logs(logs / name)
                    problems = "".join(f"{line}\n" for line in describe_problems(results))
                    (logs / name / "problems.txt").write_text(problems, encoding="utf-8")
            yield name, results


def exclusion(cell: Cell, capabilities: Capabilities) -> Result | None:
    """Return the result of a cell that does not run, or None."""
    event, workload = EVENTS[cell.event], WORKLOADS[cell.workload]
    if cell.port not in workload.ports & event.ports:
        return Result(Status.NOT_APPLICABLE)
    if workload.events and not any(fnmatchcase(cell.event, each) for each in workload.events):
        return Result(Status.NOT_APPLICABLE)
    if cell.workload not in (event.workloads or WORKLOADS):
        return Result(Status.NOT_APPLICABLE)
    if workload.needs_full_cache != event.profile.is_full_cache:
        return Result(Status.NOT_APPLICABLE)
    if capabilities.no_postgres and workload.needs_postgres:
        return Result(Status.SKIPPED, capabilities.no_postgres)
    if capabilities.no_django and workload.needs_django:
        return Result(Status.SKIPPED, capabilities.no_django)
    if capabilities.no_hosts and (event.needs_hosts or cell.port is Port.RELAY):
        return Result(Status.SKIPPED, capabilities.no_hosts)
    if event.program in capabilities.missing_programs:
        return Result(Status.SKIPPED, f"needs the `{event.program}` command")
    if capabilities.no_disks and event.needs_disks:
        return Result(Status.SKIPPED, capabilities.no_disks)
    if capabilities.no_images and event.profile.file_system:
        return Result(Status.SKIPPED, capabilities.no_images)
    if capabilities.no_storage and event.profile.is_full_cache:
        return Result(Status.SKIPPED, capabilities.no_storage)
    return None


def _run_event(event: Event, stage: Stage) -> bool:
    """Give every cell a verdict, and return whether the cluster is fit for another event."""
    deployment, load = stage.deployment, stage.load
    with closing(load):
        try:
            _wait_for_recovery(deployment)
            _fail_back(deployment)
            for keyspace in deployment.keyspaces:
                stage.flush(keyspace)
        except (RecoveryTimeoutError, ClusterError) as exc:
            load.decide(Status.INCONCLUSIVE, f"the cluster was not ready: {exc}")
            return False
        load.start()
        try:
            with _checking_memory(stage) if event.profile.is_full_cache else nullcontext():
                circumstances = _act_and_recover(event, stage)
            load.verify(circumstances)
        except (ViolationError, ReplicaDiffersError) as exc:
            load.decide(Status.VIOLATED, str(exc))
            return False
        except NotComparedError as exc:
            load.decide(Status.INCONCLUSIVE, str(exc))
            return False
        except (RecoveryTimeoutError, StartError) as exc:
            load.decide(Status.VIOLATED, f"no recovery: {exc}")
            return False
        except (NotCarriedOutError, *EXPLICIT_ERRORS, SupervisorError, OSError) as exc:
            load.decide(Status.INCONCLUSIVE, f"the event failed: {exc}")
            return False
    return True


@contextmanager
def _checking_memory(stage: Stage) -> Iterator[None]:
    """Record the peak memory during the block. Raises `ViolationError` if it is too high."""
    if any(run.is_decided for run in stage.load.runs):
        raise NotCarriedOutError("the cache is not full")
    with watch_memory(stage.deployment.all_directories(), FULL_MAXMEMORY_BYTES) as peak:
        yield
    stage.load.memory_peak = peak.share
    peak.check()


def _act_and_recover(event: Event, stage: Stage) -> Circumstances:
    """Cause the event. Require progress and equal replicas, before and after the primaries are restored."""
    deployment = stage.deployment
    event.act(stage)
    _wait_for_recovery(deployment)
    stage.load.require_progress(Status.VIOLATED, "no recovery")
    _compare_replicas(stage)
    if _fail_back(deployment):
        stage.load.require_progress(Status.VIOLATED, "no recovery from the switchover back")
        # A full cache is slow to compare, and `memory-restart-primary` covers its switchover.
        if not event.profile.is_full_cache:
            _compare_replicas(stage)
    return Circumstances(
        is_planned=event.is_planned,
        closes_ports=event.closes_ports,
        interrupts_host_links=event.restarts_bus and len(deployment.directories) > 1,
    )


def _compare_replicas(stage: Stage) -> None:
    # The workloads' threads would compete for the GIL, and their writes would add to the peak memory.
    with stage.load.paused(), stage.deployment.node_network():
        compare_cluster(stage.deployment.topology)


def _fail_back(deployment: Deployment) -> bool:
    """Restore the original primaries of a healthy cluster, and return whether any had been replaced."""
    has_switched = False
    for _ in poll(RECOVERY_TIMEOUT_S, HEALTH_INTERVAL_S):
        if not (requests := deployment.fail_back()):
            return has_switched
        has_switched = True
        _wait_for_recovery(deployment)
    raise RecoveryTimeoutError(f"no switchover after {RECOVERY_TIMEOUT_S:.0f} s: {requests}")


def _wait_for_recovery(deployment: Deployment) -> None:
    for _ in poll(RECOVERY_TIMEOUT_S, HEALTH_INTERVAL_S):
        if not (problems := recovery_problems(deployment)):
            return
    raise RecoveryTimeoutError(f"the cluster is not healthy after {RECOVERY_TIMEOUT_S:.0f} s: {problems}")
