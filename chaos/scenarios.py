"""Named fault scenarios, each of which checks an expected outcome.

A scenario injects its fault while clients read and write. An additional client measures how long the victim's
slots are unavailable for writes.
"""

import os
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from functools import partial
from itertools import count
from pathlib import Path

import attrs
import psutil

from pycluster.bus.spec import spec_fields_from_settings
from pycluster.chaos.disks import fill_disk
from pycluster.chaos.faults import ProcessFaults
from pycluster.client import Cluster, ClusterError
from pycluster.cluster.slots import key_slot
from pycluster.runtime.lifecycle.processes import ProcessIdentity
from pycluster.runtime.polling import retry_on
from pycluster.runtime.threads import in_background
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.monitoring.report.report import NodeReport

OUTAGE_MS_MAX = 500
"""Maximum time that slots may be unavailable after a crash, with some allowance for a busy machine."""
RESTART_MS_MAX = 5_000
"""Extra allowance if writes need every replica, because the victim must first rejoin as a replica."""
RECOVERY_TIMEOUT_S = 60.0
LARGE_DATASET_BYTES = 4 * 1024**3
LARGE_VALUE = 16 * 1024 * "x"
KEYS_PER_BATCH = 256
DISK_BYTES_MAX = 1024**3
"""A larger file system is assumed to be shared with other programs, and is never filled."""
SLOW_WRITERS = 4
SLOW_CHUNK_BYTES = 16 * 1024 * 1024


class SkippedError(Exception):
    """The scenario cannot run in this environment. The message gives the reason."""


class UnexpectedBehaviorError(Exception):
    """The cluster did not behave as expected. The message gives the details."""


@attrs.frozen(kw_only=True)
class ScenarioContext:
    """The context of a scenario: a running cluster that starts out healthy.

    Attributes:
        replicas: The lowest replica count of any shard.
    """

    directory: ClusterDirectory
    config: ClusterConfig
    replicas: int
    faults: ProcessFaults
    connect: Callable[[], Cluster[str]]

    @property
    def needs_all_replicas(self) -> bool:
        """Whether writes block while a single replica is down."""
        return self.replicas <= int(spec_fields_from_settings(self.config.settings)["ack_replicas"])

    def log(self, text: str, *, is_fault: bool = False) -> None:
        """Record an event in the timeline."""
        self.faults.record(text, is_fault=is_fault)

    def primaries(self) -> list[NodeReport]:
        """Return the nodes that own slots."""
        return [node for node in self.faults.cluster_report().nodes if node.slots]

    def signal_and_check_failover(
        self, victim: NodeReport, signum: signal.Signals, *, within_ms: int = OUTAGE_MS_MAX
    ) -> None:
        """Send a signal to a primary, and check that writes to its slots resume within ``within_ms``."""
        key = next(keys_in_slot_ranges(victim.slots))
        with self.connect() as cluster:
            cluster.execute("SET", key, "before")
            begin = time.monotonic()
            process_of(victim).send_signal(signum)
            self.log(f"sent {signum.name} to the primary {victim.name}", is_fault=True)
            write(cluster, key)
        outage_ms = 1_000 * (time.monotonic() - begin)
        if self.needs_all_replicas:
            within_ms += RESTART_MS_MAX
        self.log(f"writes to the slots of {victim.name} resumed after {outage_ms:.0f} ms")
        if outage_ms > within_ms:
            raise UnexpectedBehaviorError(
                f"the slots of {victim.name} were unavailable for {outage_ms:.0f} ms; the limit is "
                f"{within_ms} ms"
            )


def large_node_killed(context: ScenarioContext) -> None:
    """Kill a primary that holds 4 GB. The kernel needs a second to free that memory, and failover must not
    wait for that.
    """
    victim = context.primaries()[0]
    node_count = 1 + sum(node.primary == victim.name for node in context.faults.cluster_report().nodes)
    if psutil.virtual_memory().available < (node_count + 1) * LARGE_DATASET_BYTES:
        raise SkippedError(f"not enough memory for {node_count} nodes with 4 GB each")
    tag = next(keys_in_slot_ranges(victim.slots))
    with context.connect() as cluster:
        for first in range(0, LARGE_DATASET_BYTES // len(LARGE_VALUE), KEYS_PER_BATCH):
            set_keys(cluster, (f"{{{tag}}}:{number}" for number in range(first, first + KEYS_PER_BATCH)))
    context.faults.wait_until_healthy()
    context.signal_and_check_failover(victim, signal.SIGKILL)


def stopped_past_its_timeout(context: ScenarioContext) -> None:
    """Pause a primary until it fails over. The old incarnation must never serve again."""
    victim = context.primaries()[0]
    process = process_of(victim)
    timeout_ms = int(spec_fields_from_settings(context.config.settings)["node_timeout_ms"])
    context.signal_and_check_failover(victim, signal.SIGSTOP, within_ms=timeout_ms + 2 * OUTAGE_MS_MAX)
    if process.send_signal(signal.SIGCONT):
        raise UnexpectedBehaviorError(f"the old process of {victim.name} is still running after the failover")
    context.log("the old process has exited")


def disk_full(context: ScenarioContext) -> None:
    """A failover must commit a new cluster map even though the disk is full."""
    path = context.directory.path
    fs_stats = os.statvfs(path)
    if fs_stats.f_frsize * fs_stats.f_blocks > DISK_BYTES_MAX:
        raise SkippedError(f"{path} is not on a small, dedicated file system (at most 1 GiB)")
    filler = path / "chaos.filler"
    try:
        fill_disk(filler)
        context.log("the disk is full", is_fault=True)
        context.signal_and_check_failover(context.primaries()[0], signal.SIGKILL)
    finally:
        filler.unlink(missing_ok=True)
        context.log("the disk has free space again")


def disk_slow(context: ScenarioContext) -> None:
    """Fail over while the disk is saturated. The new primary may wait for only one small write."""
    with _busy_disk(context.directory.path):
        context.log("the disk is slow", is_fault=True)
        context.signal_and_check_failover(context.primaries()[0], signal.SIGKILL, within_ms=4 * OUTAGE_MS_MAX)


def everything_at_once(context: ScenarioContext) -> None:
    """Kill the bus, a primary and a replica simultaneously, and pause another primary."""
    if len(primaries := context.primaries()) < 2:
        raise SkippedError("it needs two shards")
    first, second, *_others = primaries
    replica = next(
        (n for n in context.faults.cluster_report().nodes if n.role == "replica" and n.primary != first.name),
        None,
    )
    timeout_ms = int(spec_fields_from_settings(context.config.settings)["node_timeout_ms"])
    context.log(context.faults.kill_bus(), is_fault=True)
    process_of(second).send_signal(signal.SIGSTOP)
    context.log(f"paused the primary {second.name}", is_fault=True)
    if replica is not None:
        process_of(replica).send_signal(signal.SIGKILL)
        context.log(f"killed the replica {replica.name}", is_fault=True)
    context.signal_and_check_failover(first, signal.SIGKILL, within_ms=timeout_ms + 4 * OUTAGE_MS_MAX)


def supervisor_killed(context: ScenarioContext) -> None:
    """Failover works without a supervisor, and a new supervisor restarts the nodes that died in the
    meantime.
    """
    if context.needs_all_replicas:
        raise SkippedError(
            "writes need every replica, and without a supervisor a killed node is not restarted"
        )
    supervisor = adoption.running_supervisor(context.directory)
    victim = context.primaries()[0]
    if supervisor is None or not supervisor.send_signal(signal.SIGKILL):
        raise SkippedError("there is no supervisor")
    context.log("killed the supervisor", is_fault=True)
    context.signal_and_check_failover(victim, signal.SIGKILL)
    argv = [sys.executable, "-m", "pycluster.supervisor", "up", "--detach"]
    subprocess.run([*argv, "--dir", context.directory.path], check=True, stdout=subprocess.DEVNULL)
    context.log("started a new supervisor")


SCENARIOS: Mapping[str, Callable[[ScenarioContext], None]] = {
    each.__name__: each
    for each in (
        large_node_killed,
        stopped_past_its_timeout,
        disk_full,
        disk_slow,
        everything_at_once,
        supervisor_killed,
    )
}


def process_of(node: NodeReport) -> ProcessIdentity:
    """Return a node's running process, or raise `UnexpectedBehaviorError`."""
    process = None if node.pid is None else ProcessIdentity.from_pid(node.pid)
    if process is None:
        raise UnexpectedBehaviorError(f"{node.name} has no process")
    return process


def keys_in_slot_ranges(ranges: Iterable[tuple[int, int]], name: str = "chaos-probe") -> Iterator[str]:
    """Yield keys prefixed with ``name`` that hash into the slot ranges. The workload does not use them."""
    slots = {slot for first, last in ranges for slot in range(first, last + 1)}
    return (key for number in count() if key_slot((key := f"{name}-{number}").encode()) in slots)


def write(cluster: Cluster[str], key: str) -> None:
    """Retry a write until it is acknowledged. Raises `UnexpectedBehaviorError` on timeout."""
    try:
        retry_on((ClusterError,), lambda: cluster.execute("SET", key, "after"), RECOVERY_TIMEOUT_S)
    except ClusterError as exc:
        raise UnexpectedBehaviorError(f"no write succeeded within {RECOVERY_TIMEOUT_S:.0f} s: {exc}") from exc


def set_keys(cluster: Cluster[str], keys: Iterable[str]) -> None:
    """Write ``LARGE_VALUE`` to each key, in one pipeline."""
    with cluster.pipeline() as pipeline:
        for key in keys:
            pipeline.set(key, LARGE_VALUE)
        pipeline.execute()


@contextmanager
def _busy_disk(directory: Path) -> Iterator[None]:
    """Saturate the file system with several threads that write and fsync for the duration of the block."""

    def write(path: Path, stop_event: threading.Event) -> None:
        with path.open("wb", buffering=0) as file:
            while not stop_event.is_set():
                file.seek(0)
                file.write(os.urandom(SLOW_CHUNK_BYTES))
                os.fsync(file.fileno())

    paths = [directory / f"chaos.writer-{number}" for number in range(SLOW_WRITERS)]
    try:
        with in_background(*(partial(write, path) for path in paths)):
            yield
    finally:
        for path in paths:
            path.unlink(missing_ok=True)
