"""Named multi-host fault scenarios, each of which checks an expected outcome."""

import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager
from functools import partial

import attrs

from pycluster.chaos.host_faults import HostFaults
from pycluster.chaos.hosts import Host, HostCluster
from pycluster.chaos.namespaces import Machine
from pycluster.chaos.plain_port_scenario import PLAIN_PORT, WRITE_COUNT, add_plain_port, increment_via
from pycluster.chaos.scenarios import (
    LARGE_VALUE,
    RECOVERY_TIMEOUT_S,
    UnexpectedBehaviorError,
    keys_in_slot_ranges,
    set_keys,
    write,
)
from pycluster.chaos.workload import NamespaceContext, retry
from pycluster.client import Cluster
from pycluster.cluster.map.cluster_map import ShardRecord
from pycluster.runtime.polling import poll

LINK_DELAY_MS = 100
LINK_DELAY_DURATION_S = 5.0
"""Longer than the node timeout plus a lease."""
PARTITION_HOLD_S = 2.0
REPLICATION_MARGIN_S = 2.0
"""A write acknowledged this long before a fault survives even in eventual mode."""
QUEUED_WRITE_COUNT = 8
MIGRATING_KEYS = 2_048
KEYS_PER_BATCH = 64


@attrs.frozen(kw_only=True)
class HostScenarioContext:
    """The context of a scenario: a multi-host cluster that starts out healthy."""

    cluster: HostCluster
    faults: HostFaults
    connect: Callable[[], Cluster[str]]

    def log(self, text: str, *, is_fault: bool = False) -> None:
        """Record an event in the timeline."""
        self.faults.record(text, is_fault=is_fault)

    def shards_with_primary_on(self, host: Host) -> list[ShardRecord]:
        """Return the shards whose primary is on ``host``."""
        cluster_map, host_id = self.cluster.cluster_map, host.host_id
        return [
            shard
            for shard in cluster_map.shards
            if cluster_map.members_by_id[shard.primary_id].host_id == host_id
        ]

    def wait_for_failover(self, host: Host, shards: list[ShardRecord]) -> None:
        """Wait until ``shards`` have failed over to other hosts and acknowledge writes again."""
        begin = time.monotonic()
        if all(self.shards_with_primary_on(host) for _ in poll(RECOVERY_TIMEOUT_S)):
            raise UnexpectedBehaviorError(
                f"host {host.name} did not fail over within {RECOVERY_TIMEOUT_S:.0f} s"
            )
        with self.connect() as cluster:
            for shard in shards:
                write(cluster, next(keys_in_slot_ranges((each.start, each.end) for each in shard.slots)))
        self.log(f"failover complete, writes resumed after {1_000 * (time.monotonic() - begin):.0f} ms")


def host_cut_off(context: HostScenarioContext) -> None:
    """A host is fully isolated, and the remaining hosts continue without it."""
    _cut_until_failover(context, context.cluster.lan.isolate, "is cut off")


def links_cut_in_one_direction(context: HostScenarioContext) -> None:
    """One host cannot send, then one cannot receive. Each loses its lease, so its primaries fail over."""
    _cut_until_failover(context, context.cluster.lan.outbound_dropped, "cannot send packets")
    context.faults.wait_until_healthy()
    _cut_until_failover(context, context.cluster.lan.inbound_dropped, "cannot receive packets")
    context.faults.wait_until_healthy()


def links_delayed(context: HostScenarioContext) -> None:
    """Added latency on one host's links must not trigger a failover."""
    host, primaries = context.cluster.primary_hosts()[0], context.cluster.primaries()
    with context.cluster.lan.packets_delayed(host.machine, LINK_DELAY_MS):
        context.log(f"host {host.name} has {LINK_DELAY_MS} ms of added latency", is_fault=True)
        time.sleep(LINK_DELAY_DURATION_S)
        if context.cluster.primaries() != primaries:
            raise UnexpectedBehaviorError(f"unexpected failover: host {host.name} only had added latency")
    context.log("no failover occurred")


def clients_on_both_sides(context: HostScenarioContext) -> None:
    """The hosts are partitioned. Some clients are on each side, and others can reach all hosts."""
    host = context.cluster.primary_hosts()[0]
    shards = context.shards_with_primary_on(host)
    with context.faults.partition_host(host):
        context.log(f"host {host.name} is partitioned from the other hosts", is_fault=True)
        context.wait_for_failover(host, shards)
        time.sleep(PARTITION_HOLD_S)


def stopped_past_its_lease(context: HostScenarioContext) -> None:
    """A host is paused until its primaries have failed over, then resumes with writes queued in its
    sockets.
    """
    host = context.cluster.primary_hosts()[0]
    shards, cluster_map = context.shards_with_primary_on(host), context.cluster.cluster_map
    primary = cluster_map.members_by_id[shards[0].primary_id]
    names = keys_in_slot_ranges(((each.start, each.end) for each in shards[0].slots), "chaos-late")
    with context.connect() as cluster, ThreadPoolExecutor(QUEUED_WRITE_COUNT) as threads:
        connections = [
            cluster.dedicated(node=(primary.host, primary.port)) for _ in range(QUEUED_WRITE_COUNT)
        ]
        with host.frozen():
            context.log(f"paused host {host.name}", is_fault=True)
            queued_writes = [
                threads.submit(each.execute, "SET", next(names), "late", timeout_s=RECOVERY_TIMEOUT_S)
                for each in connections
            ]
            context.wait_for_failover(host, shards)
        context.log(f"host {host.name} resumes with {QUEUED_WRITE_COUNT} queued writes")
        errors = [each.exception() for each in queued_writes]
    if None in errors:
        raise UnexpectedBehaviorError(
            f"host {host.name} acknowledged {errors.count(None)} writes after the failover"
        )
    context.log(f"the host acknowledged none of them: {errors[0]}")


def host_lost_during_migration(context: HostScenarioContext) -> None:
    """The source host is isolated during one slot migration, and the target host during another."""
    for is_source in (True, False):
        context.cluster.spread_primaries()
        source, target = context.cluster.primary_hosts()[:2]
        lost = source if is_source else target
        bystander = next(each for each in context.cluster.hosts if each not in (source, target))
        cluster_map, shard = context.cluster.cluster_map, context.shards_with_primary_on(source)[0]
        target_primary = cluster_map.members_by_id[context.shards_with_primary_on(target)[0].primary_id]
        first, last = shard.slots[0].start, (shard.slots[0].start + shard.slots[0].end) // 2
        names = keys_in_slot_ranges([(first, last)], "chaos-moving")
        keys = [next(names) for _ in range(MIGRATING_KEYS)]
        _fill(context, keys)
        migration = bystander.start_command(
            "move-slots", f"{first}-{last}", "--to", f"{target_primary.host}:{target_primary.port}"
        )
        try:
            _wait_for_import(context)
            shards = context.shards_with_primary_on(lost)
            with context.cluster.lan.isolate(lost.machine):
                direction = "from" if is_source else "to"
                context.log(f"host {lost.name} is cut off while slots migrate {direction} it", is_fault=True)
                context.wait_for_failover(lost, shards)
                _check_keys(context, keys)
        finally:
            migration.terminate()
            migration.communicate()
        context.faults.wait_until_healthy()
        _check_keys(context, keys)


def plain_port_loses_its_host(context: HostScenarioContext) -> None:
    """The host with a plain port's primary is isolated. The other hosts keep serving the port and its
    data.
    """
    add_plain_port(context.cluster.hosts)
    context.faults.wait_until_healthy()
    context.log(f"each host serves the plain port {PLAIN_PORT}")
    cluster_map = context.cluster.cluster_map
    primary = next(
        cluster_map.members_by_id[shard.primary_id] for shard in cluster_map.shards if shard.plain_port
    )
    lost = next(host for host in context.cluster.hosts if host.host_id == primary.host_id)
    others = [host for host in context.cluster.hosts if host is not lost]
    count = 0
    for number in range(WRITE_COUNT):
        count = increment_via(others[number % len(others)], count)
    time.sleep(REPLICATION_MARGIN_S)
    with context.cluster.lan.isolate(lost.machine):
        context.log(f"host {lost.name}, which runs the plain port's primary, is cut off", is_fault=True)
        begin = time.monotonic()
        for host in others:
            count = increment_via(host, count)
        context.log(
            "the other hosts serve the port, writes resumed after "
            f"{1_000 * (time.monotonic() - begin):.0f} ms"
        )
    context.faults.wait_until_healthy()
    increment_via(lost, count)


SCENARIOS: Mapping[str, Callable[[HostScenarioContext], None]] = {
    each.__name__: each
    for each in (
        host_cut_off,
        links_cut_in_one_direction,
        links_delayed,
        clients_on_both_sides,
        stopped_past_its_lease,
        host_lost_during_migration,
        plain_port_loses_its_host,
    )
}


def client_namespaces(scenario: str | None, cluster: HostCluster) -> tuple[NamespaceContext, ...]:
    """Return where a scenario's clients run: outside the hosts, unless it also needs clients on the hosts."""
    if scenario != clients_on_both_sides.__name__:
        return (cluster.outside.in_namespace,)
    return tuple(machine.in_namespace for machine in cluster.lan.machines)


def _cut_until_failover(
    context: HostScenarioContext, cut: Callable[[Machine], AbstractContextManager[None]], text: str
) -> None:
    """Apply a network fault to a primary's host until its shards have failed over."""
    host = context.cluster.primary_hosts()[0]
    shards = context.shards_with_primary_on(host)
    with cut(host.machine):
        context.log(f"host {host.name} {text}", is_fault=True)
        context.wait_for_failover(host, shards)


def _fill(context: HostScenarioContext, keys: list[str]) -> None:
    """Write a large value to each key, retrying until all writes are acknowledged."""
    with context.connect() as cluster:
        for first in range(0, len(keys), KEYS_PER_BATCH):
            retry(partial(set_keys, cluster, keys[first : first + KEYS_PER_BATCH]))


def _check_keys(context: HostScenarioContext, keys: list[str]) -> None:
    """Check that every key still has its value."""
    with context.connect() as cluster:
        lengths = [retry(partial(cluster.execute, "STRLEN", key)) for key in keys]
    found = lengths.count(len(LARGE_VALUE))
    if found != len(keys):
        raise UnexpectedBehaviorError(f"{len(keys) - found} of {len(keys)} keys were lost")
    context.log(f"all {found} keys of the migrating slots are intact")


def _wait_for_import(context: HostScenarioContext) -> None:
    # Poll without sleeping, because the migration may finish quickly.
    cluster_maps = (context.cluster.cluster_map for _ in poll(RECOVERY_TIMEOUT_S, 0))
    if not any(shard.imports for cluster_map in cluster_maps for shard in cluster_map.shards):
        raise UnexpectedBehaviorError("the slot migration did not start")
