"""Crashes and restarts of a cluster with the default settings, which may lose only recent writes."""

import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

from pycluster.chaos.hosts import Host, kill
from pycluster.chaos.matrix.cells import Status
from pycluster.chaos.matrix.events.base import Stage
from pycluster.chaos.matrix.events.network import crash_host, host_cluster, reboot
from pycluster.chaos.matrix.events.processes import restart_host
from pycluster.chaos.matrix.events.resources import FULL_DISK_S, filled_disks, full_disk
from pycluster.chaos.matrix.invariants import LOSS_WINDOW_S
from pycluster.chaos.matrix.workloads.base import Crash

ALL_HOSTS = slice(None)


def crash_first_host(stage: Stage) -> None:
    """Kill all processes of the primaries' host while other hosts survive, and start it again."""
    _age_writes(stage)
    with _crashing(stage, is_total=False):
        crash_host(stage)


def crash_all_hosts(stage: Stage) -> None:
    """Kill all processes of all hosts, and start them again. Their page caches survive."""
    _outdate_files(stage)
    _kill_all_hosts(stage)
    _start_all_hosts(stage)


def cut_power(stage: Stage) -> None:
    """Reboot all hosts at once, and discard their unsynced data."""
    _outdate_files(stage)
    with _crashing(stage, is_total=True):
        reboot(stage, hosts=ALL_HOSTS, fault=None)


def crash_with_full_disks(stage: Stage) -> None:
    """Fill all disks twice. The cluster must recover by itself the first time, and crashes the second time.

    Only a crash shows whether the writes that were acknowledged with a full disk are in the files.
    """
    _outdate_files(stage)
    full_disk(stage, hosts=ALL_HOSTS)
    stage.load.require_progress(Status.VIOLATED, "no recovery from a full disk")
    with filled_disks(stage, ALL_HOSTS):
        time.sleep(FULL_DISK_S)
        _kill_all_hosts(stage)
    _start_all_hosts(stage)


def restart_without_errors(stage: Stage) -> None:
    """Restart all processes of all hosts in turn. A workload's failed step is a violation."""
    errors_before = [run.result.errors for run in stage.load.runs]
    stage.run("restart", "--rolling", "--all-hosts")
    stage.load.require_progress(Status.VIOLATED, "no recovery")
    for run, before in zip(stage.load.runs, errors_before, strict=True):
        if count := run.result.errors - before:
            run.decide(Status.VIOLATED, f"a rolling restart failed {count} steps: {run.last_error}")


def _outdate_files(stage: Stage) -> None:
    """Restart the first host cleanly, which saves even a cache, and let the workloads change the data."""
    restart_host(stage)
    _age_writes(stage)


def _age_writes(stage: Stage) -> None:
    """Run the workloads until some of their new writes are too old for a crash to undo."""
    stage.load.require_progress(Status.VIOLATED, "no progress before the crash")
    time.sleep(2 * LOSS_WINDOW_S)


def _kill_all_hosts(stage: Stage) -> None:
    with _crashing(stage, is_total=True):
        kill(*host_cluster(stage).hosts)


def _start_all_hosts(stage: Stage) -> None:
    # A host serves only once a majority has started.
    hosts = host_cluster(stage).hosts
    with ThreadPoolExecutor(len(hosts)) as threads:
        list(threads.map(Host.start, hosts))


@contextmanager
def _crashing(stage: Stage, *, is_total: bool) -> Iterator[None]:
    """Report the block to the workloads as the time of a crash."""
    begin_s = time.monotonic()
    yield
    stage.load.handle_crash(Crash(begin_s=begin_s, end_s=time.monotonic(), is_total=is_total))
