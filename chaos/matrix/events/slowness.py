"""Slow disks and throttled processes, which may delay requests but must not cost a process or a write."""

import threading
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager, nullcontext, suppress
from functools import partial
from itertools import pairwise

from pycluster.chaos.disks import DiskImage
from pycluster.chaos.matrix.deployments import PROTECTED_PREFIX, SLOW_NODE_TIMEOUT_S, Deployment
from pycluster.chaos.matrix.events.base import NotCarriedOutError, Stage
from pycluster.chaos.matrix.invariants import ViolationError
from pycluster.chaos.matrix.ports import CLUSTER_PORTS, KEYSPACES, Port
from pycluster.chaos.matrix.processes import PROCESSES
from pycluster.chaos.scenarios import keys_in_slot_ranges
from pycluster.chaos.signals import paused
from pycluster.client import Cluster, ClusterError
from pycluster.runtime.lifecycle.processes import ProcessIdentity

OUTAGE_S_MAX = 3 * SLOW_NODE_TIMEOUT_S
FAULT_S = 4 * SLOW_NODE_TIMEOUT_S
FSYNC_S = 1.5
THROTTLED_PAUSE_S, SLOW_REPLICA_PAUSE_S = 0.3, 1.5
"""The longer pause exceeds the lag at which a replica leaves the in-sync set."""
RUN_S = 0.05
"""How long a process or a disk works between two pauses."""
WRITE_INTERVAL_S = 0.1


def slow_fsync(stage: Stage) -> None:
    """Delay each fsync on the first host by up to `FSYNC_S`. Writes to the page cache stay fast."""
    if (volume := _first_disk(stage).volume) is None:
        raise NotCarriedOutError("the first host's disk image has no backing volume")
    with _requiring_only_delays(stage, has_healthy_replicas=len(stage.deployment.disks) > 1):
        _pause_repeatedly(volume.frozen, FSYNC_S)


def stall_disk(stage: Stage) -> None:
    """Stall every write, fsync and write fault on the first host."""
    has_healthy_replicas = len(stage.deployment.disks) > 1
    with (
        _requiring_only_delays(stage, has_healthy_replicas=has_healthy_replicas),
        _first_disk(stage).frozen(),
    ):
        time.sleep(FAULT_S)


def throttle(stage: Stage, *, kinds: Sequence[str], pause_s: float) -> None:
    """Let processes run only briefly between pauses, as cpulimit does."""
    processes = [each for kind in kinds for each in PROCESSES[kind](stage.deployment) if each]
    with _requiring_only_delays(stage, has_healthy_replicas=True):
        _pause_repeatedly(partial(paused, *processes), pause_s)


def _first_disk(stage: Stage) -> DiskImage:
    if not stage.deployment.disks:
        raise NotCarriedOutError("the first host has no disk image")
    return stage.deployment.disks[0]


def _pause_repeatedly(pause: Callable[[], AbstractContextManager[None]], pause_s: float) -> None:
    end_s = time.monotonic() + FAULT_S
    while time.monotonic() < end_s:
        with pause():
            time.sleep(pause_s)
        time.sleep(RUN_S)


@contextmanager
def _requiring_only_delays(stage: Stage, *, has_healthy_replicas: bool) -> Iterator[None]:
    """Raise `ViolationError` if a process exits in the block, or if a shard is down for too long."""
    processes = _running_processes(stage.deployment)
    with _requiring_service(stage.deployment) if has_healthy_replicas else nullcontext():
        yield
    if exited := [name for name, process in processes.items() if not process.is_alive()]:
        raise ViolationError(f"slowness has terminated {', '.join(exited)}")


def _running_processes(deployment: Deployment) -> dict[str, ProcessIdentity]:
    found = ((kind, each) for kind, find in PROCESSES.items() for each in find(deployment))
    return {f"the {kind} with pid {each.pid}": each for kind, each in found if each}


@contextmanager
def _requiring_service(deployment: Deployment) -> Iterator[None]:
    """Raise `ViolationError` if a shard acknowledges no write for `OUTAGE_S_MAX` during the block."""
    targets, stop = _key_of_each_shard(deployment), threading.Event()
    with ExitStack() as stack, ThreadPoolExecutor(len(targets)) as threads:
        probes = {}
        try:
            for name, (port, key) in targets.items():
                client = stack.enter_context(closing(deployment.connect(port, timeout_s=SLOW_NODE_TIMEOUT_S)))
                probes[name] = threads.submit(_acknowledgement_times, client, key, stop)
            began_s = time.monotonic()
            yield
            ended_s = time.monotonic()
        finally:
            stop.set()
    gaps_s = {name: longest_gap_s(probe.result(), began_s, ended_s) for name, probe in probes.items()}
    if outages := [f"{name} for {gap_s:.1f} s" for name, gap_s in gaps_s.items() if gap_s > OUTAGE_S_MAX]:
        raise ViolationError(f"no writes for over three node timeouts: {', '.join(outages)}")


def _key_of_each_shard(deployment: Deployment) -> dict[str, tuple[Port, str]]:
    name = f"{PROTECTED_PREFIX}probe"
    targets: dict[str, tuple[Port, str]] = {
        f"the {port} port": (port, name) for port in KEYSPACES if port not in CLUSTER_PORTS
    }
    for shard in deployment.topology.cluster_map.shards:
        if slots := [(each.start, each.end) for each in shard.slots]:
            targets[f"slots {shard.display_name}"] = Port.NODE, next(keys_in_slot_ranges(slots, name))
    return targets


def _acknowledgement_times(client: Cluster[str], key: str, stop: threading.Event) -> list[float]:
    """Write until ``stop`` is set. A failed write shows as a gap in the result."""
    times_s = []
    while not stop.wait(WRITE_INTERVAL_S):
        with suppress(ClusterError):
            client.set(key, "1")
            times_s.append(time.monotonic())
    return times_s


def longest_gap_s(times_s: Sequence[float], began_s: float, ended_s: float) -> float:
    """Return the longest part of a period that contains none of the ascending ``times_s``."""
    inside = (each for each in times_s if began_s < each < ended_s)
    return max(later - earlier for earlier, later in pairwise((began_s, *inside, ended_s)))
