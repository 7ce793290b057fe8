"""Probes for stale reads: read from a slow old primary right after the new primary has acknowledged a
write.
"""

import random
import time
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial

import attrs

from pycluster.chaos import planned_steps
from pycluster.chaos.direct_clients import DirectClient, Keys
from pycluster.chaos.direct_workload import DirectWorkload
from pycluster.chaos.history import Transaction
from pycluster.chaos.planned_steps import StepResult
from pycluster.chaos.scenarios import RECOVERY_TIMEOUT_S, SkippedError, UnexpectedBehaviorError
from pycluster.chaos.signals import paused
from pycluster.chaos.timeline import FaultInjector
from pycluster.chaos.topology import Endpoint, Topology
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.cluster.slots import key_slot
from pycluster.runtime.polling import poll

FAILOVER_ROUNDS, SLOT_MOVE_ROUNDS = 16, 5
"""The old primary may process the new cluster map before the read, so a scenario repeats its probe."""
STOPPED_S, RUNNING_S = 0.05, 0.0005
BURST_GROWTH_FACTOR = 1.15
"""Each burst is longer than the last, so that the operation also completes on a busy machine."""
SLOWDOWN_DURATION_S_MAX = 5.0
SEND_WAIT_S = 0.01
"""Time allowed for a reader thread to send its request."""
NEW_PRIMARY_TIMEOUT_S = 0.25
"""Shorter than any node timeout, because the new primary's write may wait for the paused node, which is now
its replica.
"""


@attrs.frozen(kw_only=True)
class ProbeContext:
    """The context of a probe, which is a fault plus requests timed to expose an anomaly.

    A probe asserts nothing itself. Its requests become part of the history, which is checked after the run.
    """

    topology: Topology
    workload: DirectWorkload
    timeline: FaultInjector
    rng: random.Random

    def replicated_shards(self, *, plain: bool | None = None) -> list[ShardRecord]:
        """Return the local shards that have a replica, optionally only those with or without a plain port."""
        members = self.topology.cluster_map.members_by_shard
        shards = (each for each in self.topology.local_shards() if plain in (None, bool(each.plain_port)))
        return [each for each in shards if len(members[each.shard_id]) > 1]

    def choose_shard(self, *, plain: bool | None = None) -> ShardRecord:
        """Pick one of `replicated_shards` with an in-sync replica. Raises `SkippedError` if there is none."""
        # A replica joins the in-sync set shortly after the cluster is reported as healthy.
        for _ in poll(RECOVERY_TIMEOUT_S):
            if not (shards := self.replicated_shards(plain=plain)):
                break
            if in_sync := [each for each in shards if each.in_sync_set]:
                return self.rng.choice(in_sync)
        raise SkippedError("no suitable primary with an in-sync replica runs on this machine")

    def choose_other_shard(self, shard: ShardRecord) -> ShardRecord:
        """Pick a migration target for a slot of ``shard``. Raises `SkippedError` if there is none."""
        shards = self.topology.cluster_map.shards
        if others := [each for each in shards if each.slots and each.shard_id != shard.shard_id]:
            return self.rng.choice(others)
        raise SkippedError("a slot move needs two shards")


def write_initial_value(client: DirectClient, keys: Keys) -> None:
    """Write an initial value, which also opens the connection. Raises `UnexpectedBehaviorError` on
    timeout.
    """
    if not any(client.set(keys) for _ in poll(RECOVERY_TIMEOUT_S)):
        raise UnexpectedBehaviorError(
            f"no write to {client.endpoint} succeeded within {RECOVERY_TIMEOUT_S:.0f} s: {client.last_error}"
        )


def slow_switchover(context: ProbeContext, *, plain: bool | None = None) -> None:
    """Replace a slow primary by ``CLUSTER FAILOVER``, or by a restart if it is behind a plain port."""
    _replace_slow_primary(context, context.choose_shard(plain=plain))


def _replace_slow_primary(context: ProbeContext, shard: ShardRecord) -> None:
    replicas = [replica.node_id for replica in shard.in_sync_set]
    if shard.plain_port:
        step = partial(planned_steps.restart, context.topology, shard.primary_id)
    else:
        replicas = [context.rng.choice(replicas)]
        step = partial(planned_steps.switch_over, context.topology, replicas[0])
    _read_after_step(context, shard, context.workload.new_key_group(shard), replicas, step)


def slow_slot_move(context: ProbeContext) -> None:
    """Move a slot away from a slow primary, and then back."""
    shard = context.choose_shard(plain=False)
    target, keys = context.choose_other_shard(shard), context.workload.new_key_group(shard)
    slot = key_slot(keys[0].encode())
    step = partial(planned_steps.move_slot, context.topology, slot, target)
    _read_after_step(context, shard, keys, [target.primary_id], step)
    planned_steps.move_slot_back(context.topology, slot, shard)


def stale_read_after_switchover(context: ProbeContext) -> None:
    """Probe repeated failovers, and a restart behind a plain port or Redis port if there is one."""
    for _ in range(FAILOVER_ROUNDS):
        context.timeline.wait_until_healthy()
        slow_switchover(context, plain=False)
    if context.replicated_shards(plain=True):
        context.timeline.wait_until_healthy()
        # The workload has already reported a port that it cannot check.
        if _reader_endpoints(context, shard := context.choose_shard(plain=True)):
            _replace_slow_primary(context, shard)


def stale_read_after_slot_move(context: ProbeContext) -> None:
    """Probe repeated slot moves."""
    for _ in range(SLOT_MOVE_ROUNDS):
        context.timeline.wait_until_healthy()
        slow_slot_move(context)


FAULTS: Mapping[str, Callable[[ProbeContext], None]] = {
    "slow-failover": slow_switchover,
    "slow-slot-move": slow_slot_move,
}
SCENARIOS: Mapping[str, Callable[[ProbeContext], None]] = {
    each.__name__: each for each in (stale_read_after_switchover, stale_read_after_slot_move)
}


def _read_after_step(
    context: ProbeContext,
    shard: ShardRecord,
    keys: Keys,
    candidates: Sequence[str],
    step: Callable[[], StepResult],
) -> None:
    """Run the primary in short bursts until a new primary acknowledges a write, then read from the old
    primary.
    """
    topology, workload = context.topology, context.workload
    process = topology.process(shard.primary_id)
    if not (endpoints := _reader_endpoints(context, shard)):
        raise SkippedError(f"port {shard.plain_port} requires a login")
    if process is None:
        raise SkippedError(f"the primary {topology.node_name(shard.primary_id)} is not running")
    with ExitStack() as stack, ThreadPoolExecutor(1 + len(endpoints)) as threads:
        readers = [stack.enter_context(closing(workload.new_client(each))) for each in endpoints]
        writers = [
            stack.enter_context(
                closing(workload.new_client(topology.node_endpoint(each), NEW_PRIMARY_TIMEOUT_S))
            )
            for each in candidates
        ]
        for reader in readers:
            write_initial_value(reader, keys)
        context.timeline.record(f"the primary {topology.node_name(shard.primary_id)} is slow")
        result = threads.submit(step)
        deadline = time.monotonic() + SLOWDOWN_DURATION_S_MAX
        reads: list[Future[Transaction | None]] = []
        write: Transaction | None = None
        running_s = RUNNING_S
        while not reads and time.monotonic() < deadline:
            if result.done() and not result.result().is_ok:
                break
            time.sleep(running_s)
            running_s *= BURST_GROWTH_FACTOR
            with paused(process):
                time.sleep(STOPPED_S)
                if write := next(filter(None, (writer.set(keys) for writer in writers)), None):
                    reads = [threads.submit(reader.get, keys) for reader in readers]
                    time.sleep(SEND_WAIT_S)
        outcome = _describe_reads(write, [read.result() for read in reads])
        context.timeline.record(f"{result.result()}; {outcome}", is_fault=False)


def _reader_endpoints(context: ProbeContext, shard: ShardRecord) -> list[Endpoint]:
    """Return the ports at which a probe reads from the shard's primary."""
    # New primaries are reached on their own ports, where clients use database 0.
    usable = [each for each in context.workload.endpoints if not each.database]
    direct = [each for each in context.topology.primary_endpoints(shard) if each in usable]
    # Only the proxy serves a Redis port. The node's own port would allow stale reads once it is a replica.
    return direct or [each for each in usable if each.plain_port == shard.plain_port]


def _describe_reads(write: Transaction | None, reads: Sequence[Transaction | None]) -> str:
    if write is None:
        return "no new primary acknowledged a write"
    is_stale = any(read is not None and read.reads != write.writes for read in reads)
    return f"{'stale' if is_stale else 'no stale'} read after the new primary's write"
