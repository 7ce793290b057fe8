"""Network partitions between hosts, combined with probes and planned operations. Clients stay connected
during these partitions.
"""

import itertools
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing, contextmanager
from functools import partial

import attrs

from pycluster.chaos import planned_steps
from pycluster.chaos.direct_clients import DirectClient, Keys, RespClient
from pycluster.chaos.host_faults import FAULT_S_MIN
from pycluster.chaos.hosts import BUS_PORT, Host, HostCluster
from pycluster.chaos.scenarios import RECOVERY_TIMEOUT_S, UnexpectedBehaviorError
from pycluster.chaos.stale_reads import ProbeContext, write_initial_value
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.cluster.slots import key_slot
from pycluster.runtime.polling import poll

PARTITION_KINDS = ("outbound", "inbound", "both", "one-link", "node-ports")
PLANNED_STEP_KINDS = ("failover", "slot-move", "restart")
PARTITION_S_MAX = 8.0
"""Long enough for a failover when only the replication links are cut."""
STEP_DELAY_S_MAX = 1.5
LONG_ACK_TIMEOUT_MS = 60_000
NEW_PRIMARY_WRITE_COUNT = 200
POLL_INTERVAL_S = 0.005


@attrs.frozen(kw_only=True)
class PartitionContext(ProbeContext):
    """The context of a probe on a multi-host cluster."""

    cluster: HostCluster

    def host_of(self, node_id: str) -> Host:
        """Return the host that runs a node."""
        host_id = self.topology.host_id(node_id)
        return next(host for host in self.cluster.hosts if host.host_id == host_id)

    @contextmanager
    def partition(self, kind: str, host: Host) -> Iterator[None]:
        """Partition ``host`` from the other hosts. ``kind`` is one of ``PARTITION_KINDS``."""
        lan, isolated = self.cluster.lan, [host.machine]
        others = [each.machine for each in self.cluster.hosts if each is not host]
        peer = self.rng.choice(others)
        cuts: dict[str, tuple[str, list[AbstractContextManager[None]]]] = {
            "outbound": ("cannot send to other hosts", [lan.drop_packets(isolated, others)]),
            "inbound": ("receives nothing from other hosts", [lan.drop_packets(others, isolated)]),
            "both": ("is partitioned from other hosts", [lan.partition(isolated, others)]),
            "one-link": (f"cannot send to host {peer.address}", [lan.drop_packets(isolated, [peer])]),
            "node-ports": (
                "is connected to other hosts by its bus only",
                [
                    lan.drop_tcp_except_ports(isolated, others, BUS_PORT),
                    lan.drop_tcp_except_ports(others, isolated, BUS_PORT),
                ],
            ),
        }
        text, contexts = cuts[kind]
        with ExitStack() as stack:
            for cut in contexts:
                stack.enter_context(cut)
            self.timeline.record(f"host {host.name} {text}")
            yield
        self.timeline.record("the partition ends", is_fault=False)

    def wait_for_failover(self, shard: ShardRecord) -> str:
        """Wait until a shard has a new primary and return its id. Raises `UnexpectedBehaviorError` on
        timeout.
        """
        for _ in poll(RECOVERY_TIMEOUT_S):
            current = self.topology.cluster_map.shards_by_id[shard.shard_id]
            if current.primary_id != shard.primary_id and current.primary_run_id is not None:
                return current.primary_id
        raise UnexpectedBehaviorError(
            f"{self.topology.node_name(shard.primary_id)} was not replaced in {RECOVERY_TIMEOUT_S:.0f} s"
        )


def timed_partition(context: PartitionContext, kinds: Sequence[str]) -> None:
    """Partition a primary's host for a random time, which may or may not cause a failover."""
    with context.partition(context.rng.choice(kinds), context.host_of(context.choose_shard().primary_id)):
        time.sleep(context.rng.uniform(FAULT_S_MIN, PARTITION_S_MAX))


def step_in_partition(context: PartitionContext, kind: str = "", step: str = "") -> None:
    """Start a planned operation while its source or target is partitioned. ``kind`` and ``step`` default to
    random.
    """
    topology, rng = context.topology, context.rng
    kind, step = kind or rng.choice(PARTITION_KINDS), step or rng.choice(PLANNED_STEP_KINDS)
    shard = context.choose_shard(plain=None if step == "restart" else False)
    partner, slot = rng.choice(shard.in_sync_set).node_id, None
    if step == "slot-move":
        target, slot = (
            context.choose_other_shard(shard),
            key_slot(context.workload.new_key_group(shard)[0].encode()),
        )
        partner, start = target.primary_id, partial(planned_steps.move_slot, topology, slot, target)
    elif step == "failover":
        start = partial(planned_steps.switch_over, topology, partner)
    else:
        start = partial(planned_steps.restart, topology, shard.primary_id)
    with ThreadPoolExecutor(1) as threads:
        with context.partition(kind, context.host_of(rng.choice((shard.primary_id, partner)))):
            time.sleep(rng.choice((0, rng.uniform(0, STEP_DELAY_S_MAX))))
            result = threads.submit(start)
            time.sleep(rng.uniform(FAULT_S_MIN, PARTITION_S_MAX / 2))
        context.timeline.record(str(result.result()))
    if slot is not None:
        planned_steps.move_slot_back(topology, slot, shard)


def planned_steps_during_partitions(context: PartitionContext) -> None:
    """Combine every kind of partition with every planned operation."""
    for kind, step in itertools.product(PARTITION_KINDS, PLANNED_STEP_KINDS):
        context.timeline.wait_until_healthy()
        step_in_partition(context, kind, step)


def dirty_read(context: PartitionContext, *, plain: bool | None = None, command: str = "") -> None:
    """Try to read a value whose write cannot be replicated. Read before the primary's lease expires, and
    again after the failover.
    """
    topology, workload = context.topology, context.workload
    shard = context.choose_shard(plain=plain)
    command = command or context.rng.choice(("SET", "MULTI", "EVAL"))
    keys, endpoints = workload.new_key_group(shard), topology.primary_endpoints(shard)
    with ExitStack() as stack, ThreadPoolExecutor(1 + len(endpoints)) as threads:
        writer = stack.enter_context(closing(workload.new_client(endpoints[0])))
        readers = [stack.enter_context(closing(workload.new_client(each))) for each in endpoints]
        assert isinstance(writer, RespClient)
        writes: dict[str, Callable[[Keys], object]]
        writes = {"SET": writer.set, "MULTI": writer.multi, "EVAL": writer.run_script}
        # An earlier unacknowledged write would delay the reads, and so hide how this write is treated.
        with ExitStack() as pause:
            pause.enter_context(workload.paused())
            for client in (writer, *readers):
                write_initial_value(client, keys)
            with context.partition("outbound", context.host_of(shard.primary_id)):
                written = threads.submit(writes[command], keys)
                for reads in [threads.submit(_read_until_written, each, keys, written) for each in readers]:
                    reads.result()
                written.result()
                pause.close()
                context.timeline.record(f"read during an unacknowledged {command}", is_fault=False)
                _read_from_node(context, context.wait_for_failover(shard), keys)


def dirty_read_at_plain_port(context: PartitionContext) -> None:
    """Try to read the value of an unacknowledged SET at a plain port and at a memcached port."""
    dirty_read(context, plain=True, command="SET")


def dirty_read_after_transaction(context: PartitionContext) -> None:
    """At a cluster port, try to read the values written by an unacknowledged MULTI block, and then by an
    unacknowledged script.
    """
    for command in ("MULTI", "EVAL"):
        context.timeline.wait_until_healthy()
        dirty_read(context, plain=False, command=command)


def write_at_deposed_primary(context: PartitionContext) -> None:
    """A write waits for its replicas while its primary is replaced, resynchronised and promoted again."""
    topology, workload = context.topology, context.workload
    shard = context.choose_shard(plain=False)
    keys, other_keys = workload.new_key_group(shard), workload.new_key_group(shard)
    with (
        _override_ack_timeout(context, shard.primary_id, LONG_ACK_TIMEOUT_MS),
        closing(
            workload.new_client(topology.node_endpoint(shard.primary_id), LONG_ACK_TIMEOUT_MS / 1_000)
        ) as writer,
        ThreadPoolExecutor(1) as threads,
    ):
        write_initial_value(writer, keys)
        with context.partition("outbound", context.host_of(shard.primary_id)):
            written = threads.submit(writer.set, keys)
            # The new replication history must grow beyond the offset of the waiting write.
            _write_to_node(context, context.wait_for_failover(shard), other_keys, NEW_PRIMARY_WRITE_COUNT)
        context.timeline.wait_until_healthy()
        context.timeline.record(str(planned_steps.switch_over(topology, shard.primary_id)))
        primary = topology.cluster_map.shards_by_id[shard.shard_id].primary_id
        _write_to_node(context, primary, other_keys, 1)
        reply = "OK" if written.result() else writer.last_error
        context.timeline.record(f"the reply to the waiting write: {reply}", is_fault=False)
        _read_from_node(context, primary, keys)


FAULTS: Mapping[str, Callable[[PartitionContext], None]] = {
    "one-way": partial(timed_partition, kinds=("outbound", "inbound", "one-link")),
    "cut-node-ports": partial(timed_partition, kinds=("node-ports",)),
    "step-in-partition": step_in_partition,
    "dirty-read": dirty_read,
    "depose": write_at_deposed_primary,
}
SCENARIOS: Mapping[str, Callable[[PartitionContext], None]] = {
    each.__name__: each
    for each in (
        write_at_deposed_primary,
        dirty_read_at_plain_port,
        dirty_read_after_transaction,
        planned_steps_during_partitions,
    )
}


def _read_until_written(reader: DirectClient, keys: Keys, written: Future[object]) -> None:
    while reader.get(keys) and not written.done():
        time.sleep(POLL_INTERVAL_S)


def _read_from_node(context: PartitionContext, node_id: str, keys: Keys) -> None:
    with closing(context.workload.new_client(context.topology.node_endpoint(node_id))) as client:
        if not any(client.get(keys) for _ in poll(RECOVERY_TIMEOUT_S)):
            raise UnexpectedBehaviorError(
                f"no read at {client.endpoint} in {RECOVERY_TIMEOUT_S:.0f} s: {client.last_error}"
            )


def _write_to_node(context: PartitionContext, node_id: str, keys: Keys, count: int) -> None:
    with closing(context.workload.new_client(context.topology.node_endpoint(node_id))) as client:
        for _ in range(count):
            write_initial_value(client, keys)


@contextmanager
def _override_ack_timeout(context: PartitionContext, node_id: str, timeout_ms: int) -> Iterator[None]:
    """Change ``ack-timeout`` of one node temporarily."""
    config = partial(planned_steps.send, context.topology, node_id, "CONFIG")
    before = config("GET", "ack-timeout")
    if not isinstance(before, list) or config("SET", "ack-timeout", str(timeout_ms)) != "OK":
        raise UnexpectedBehaviorError(
            f"cannot change ack-timeout of {context.topology.node_name(node_id)}: {before}"
        )
    try:
        yield
    finally:
        config("SET", *before)
