"""Crashes and restarts of a cluster with the default settings, which may lose only recent writes."""

import secrets
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from functools import partial

from pycluster.chaos.hosts import Host, kill
from pycluster.chaos.matrix.cells import Status
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.events.network import UNNOTICED_LAG_S, host_cluster, reboot
from pycluster.chaos.matrix.events.processes import beside_suspended, crash, restart_host
from pycluster.chaos.matrix.events.resources import FILL_TIMEOUT_S, FULL_DISK_S, filled_disks
from pycluster.chaos.matrix.invariants import LOSS_WINDOW_S, ViolationError
from pycluster.chaos.matrix.load import PROGRESS_TIMEOUT_S, RETRY_INTERVAL_S
from pycluster.chaos.matrix.ports import Port
from pycluster.chaos.matrix.workloads.base import Crash
from pycluster.chaos.planned_steps import send
from pycluster.chaos.scenarios import keys_in_slot_ranges
from pycluster.client import ClusterError
from pycluster.runtime.polling import poll, retry_on

ALL_HOSTS = slice(None)
FILLER_BYTES = 8 << 10
SOCKET_BUFFER_BYTES = 8 << 20
"""More than the kernel buffers for a replica, which would receive those writes after its stall."""


def crash_ahead_of_replicas(stage: Stage) -> None:
    """Stall the replicas so briefly that they stay in sync, and then kill the primaries."""

    def crash_primaries(stage: Stage) -> None:
        with closing(stage.deployment.connect(Port.REDIS)) as client:
            client.set("filler", "x" * SOCKET_BUFFER_BYTES)
        time.sleep(UNNOTICED_LAG_S)
        crash(stage, kinds=["primary"])

    age_writes(stage)
    with crashing(stage, is_total=False):
        beside_suspended(stage, kind="replica", act=crash_primaries)


def crash_all_hosts(stage: Stage) -> None:
    """Kill all processes of all hosts, and start them again. Their page caches survive."""
    _outdate_files(stage)
    _kill_all_hosts(stage)
    _start_all_hosts(stage)


def cut_power(stage: Stage) -> None:
    """Reboot all hosts at once, and discard their unsynced data."""
    _outdate_files(stage)
    with crashing(stage, is_total=True, cuts_power=True):
        reboot(stage, hosts=ALL_HOSTS, fault=None)


def crash_with_full_disks(stage: Stage) -> None:
    """Fill all disks twice. The cluster must recover by itself the first time, and crashes the second time.

    Only a crash shows whether the writes that were acknowledged with a full disk are in the files.
    """
    _outdate_files(stage)
    with filled_disks(stage, ALL_HOSTS):
        _write_until_refused(stage)
    stage.load.require_progress(Status.VIOLATED, "no recovery from a full disk")
    with filled_disks(stage, ALL_HOSTS):
        lengths = _write_until_refused(stage)
        _kill_all_hosts(stage)
    _start_all_hosts(stage)
    for (port, key), acknowledged in lengths.items():
        _check_length(stage, port, key, acknowledged)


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
    age_writes(stage)


def age_writes(stage: Stage) -> None:
    """Run the workloads until some of their new writes are too old for a crash to undo."""
    stage.load.require_progress(Status.VIOLATED, "no progress before the crash")
    time.sleep(2 * LOSS_WINDOW_S)


def _write_until_refused(stage: Stage) -> dict[tuple[Port, str], int]:
    """Use up the space that each store's AOF has allocated in advance, and let the last writes age.

    Returns:
        The acknowledged length of each key that was appended to, by its port and name.
    """
    topology, lengths = stage.deployment.topology, {}
    for shard in topology.cluster_map.shards:
        if shard.slots and stage.deployment.profile.has_cache_budget:
            continue
        slots = [(each.start, each.end) for each in shard.slots]
        port, key = (Port.NODE, next(keys_in_slot_ranges(slots))) if slots else (Port.REDIS, "filler")
        for _ in poll(FILL_TIMEOUT_S, 0.0):
            primary_id = topology.cluster_map.shards_by_id[shard.shard_id].primary_id
            # Random data, so that a rewrite cannot compress it.
            reply = send(topology, primary_id, "APPEND", key, secrets.token_hex(FILLER_BYTES // 2))
            if isinstance(reply, int):
                lengths[port, key] = reply
            elif "MISCONF" in str(reply):
                break
        else:
            raise NotCarriedOutError(f"slots {shard.display_name} refused no write with a full disk")
    time.sleep(FULL_DISK_S)
    return lengths


def _check_length(stage: Stage, port: Port, key: str, acknowledged: int) -> None:
    with closing(stage.deployment.connect(port)) as client:
        length = retry_on((ClusterError,), partial(client.strlen, key), PROGRESS_TIMEOUT_S, RETRY_INTERVAL_S)
    if length < acknowledged:
        raise ViolationError(f"{key} at the {port} port has {length} of {acknowledged} acknowledged bytes")


def _kill_all_hosts(stage: Stage) -> None:
    with crashing(stage, is_total=True):
        kill(*host_cluster(stage).hosts)


def _start_all_hosts(stage: Stage) -> None:
    # A host serves only once a majority has started.
    hosts = host_cluster(stage).hosts
    with ThreadPoolExecutor(len(hosts)) as threads:
        list(threads.map(Host.start, hosts))


@contextmanager
def crashing(stage: Stage, *, is_total: bool, cuts_power: bool = False) -> Iterator[None]:
    """Report the block to the workloads as the time of a crash."""
    begin_s = time.monotonic()
    yield
    end_s = time.monotonic()
    stage.load.handle_crash(Crash(begin_s=begin_s, end_s=end_s, is_total=is_total, cuts_power=cuts_power))
