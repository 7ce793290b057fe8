"""Faults of PostgreSQL and its followers, and events that bring back outdated keys."""

import signal
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack, closing
from pathlib import Path

from pycluster.chaos.matrix.events.base import Stage
from pycluster.chaos.matrix.events.processes import SUSPENSION_S
from pycluster.chaos.matrix.workloads.postgres import FollowedRows


def crash_followers(stage: Stage, *, meanwhile: Callable[[Stage], None] | None = None) -> None:
    """Kill the followers, and start new ones once the leases have expired."""
    for workload in _workloads(stage):
        workload.kill_follower()
    if meanwhile is not None:
        meanwhile(stage)
    time.sleep(SUSPENSION_S)
    for workload in _workloads(stage):
        workload.start_follower()


def restart_followers(stage: Stage) -> None:
    """Kill the followers and start new ones at once, which may be before the leases have expired."""
    for workload in _workloads(stage):
        workload.kill_follower()
        workload.start_follower()


def suspend_followers(stage: Stage, *, meanwhile: Callable[[Stage], None] | None = None) -> None:
    """Suspend the followers for longer than `max_lag`. They resume with outdated heartbeats."""
    with ExitStack() as stack:
        for workload in _workloads(stage):
            workload.follower.send_signal(signal.SIGSTOP)
            stack.callback(workload.follower.send_signal, signal.SIGCONT)
        if meanwhile is not None:
            meanwhile(stage)
        time.sleep(SUSPENSION_S)


def crash_database(stage: Stage) -> None:
    """Kill all processes of PostgreSQL, and let it recover. The replication slots are lost."""
    stage.deployment.database.primary.kill()
    stage.deployment.database.primary.start()


def suspend_database(stage: Stage) -> None:
    """Suspend all processes of PostgreSQL for longer than `max_lag`."""
    server = stage.deployment.database.primary
    server.send_signal(signal.SIGSTOP)
    try:
        time.sleep(SUSPENSION_S)
    finally:
        server.send_signal(signal.SIGCONT)


def fail_over_database(stage: Stage) -> None:
    """Replace PostgreSQL's primary with a standby at another address."""
    stage.deployment.database.fail_over()


def migrate_database(stage: Stage) -> None:
    """Replace a partition during a long transaction, and then a table of a followed schema."""
    with closing(stage.deployment.database.connect()) as connection, connection.transaction():
        connection.execute("SELECT pg_current_xact_id()")
        for workload in _workloads(stage):
            workload.replace_partition()
        time.sleep(SUSPENSION_S)
    time.sleep(SUSPENSION_S)  # a new subscription would discard any value that the new slot has left stale
    for workload in _workloads(stage):
        workload.recreate_table()


def restore_outdated_backup(stage: Stage, *, mode: str) -> None:
    """Back up the cluster, update every row, and restore the backup over the live keys with this option."""
    with tempfile.TemporaryDirectory() as folder:
        backup = str(Path(folder) / "backup")
        with stage.load.paused():
            for workload in _workloads(stage):
                workload.read_all()
            stage.run("backup", backup)
            for workload in _workloads(stage):
                workload.update_all()
            stage.run("restore", backup, mode)


def _workloads(stage: Stage) -> list[FollowedRows]:
    runs = (run for run in stage.load.runs if run.loops)
    return [run.workload for run in runs if isinstance(run.workload, FollowedRows)]
