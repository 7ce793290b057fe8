"""Named multi-host fault scenarios, each of which checks an expected outcome."""

import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import attrs

from pycluster.chaos.host_faults import HostFaults
from pycluster.chaos.hosts import Host, HostCluster
from pycluster.chaos.plain_port_scenario import PLAIN_PORT, WRITES, add_plain_port, count_on
from pycluster.chaos.scenarios import GIVE_UP_S, UnexpectedError, keys_in, write
from pycluster.chaos.timeline import looks
from pycluster.chaos.workload import Place, insist
from pycluster.client import Cluster
from pycluster.cluster.charter.charter import ShardRecord

DELAY_MS = 100
DELAYED_S = 5.0
"""Longer than the node timeout plus a lease."""
BOTH_SIDES_S = 2.0
KEPT_S = 2.0
"""A write acknowledged this long before a fault survives even in eventual mode."""
LATE_WRITES = 8
MOVING_KEYS = 2_048
MOVING_VALUE = 16 * 1024 * "x"
BATCH = 64


@attrs.frozen(kw_only=True)
class HostStage:
    """The context of a scenario: a multi-host cluster that starts out healthy."""

    cluster: HostCluster
    faults: HostFaults
    connect: Callable[[], Cluster[str]]

    def play(self, name: str) -> None:
        """Run the named scenario and wait until the cluster is healthy again."""
        SCENARIOS[name](self)
        self.faults.wait_healed()

    def say(self, text: str, *, is_fault: bool = False) -> None:
        """Record an event in the timeline."""
        self.faults.note(text, is_fault=is_fault)

    def led_by(self, host: Host) -> list[ShardRecord]:
        """Return the shards whose primary is on ``host``."""
        cluster_map, host_id = self.cluster.cluster_map, host.host_id
        return [
            shard
            for shard in cluster_map.shards
            if cluster_map.members_by_id[shard.primary_id].host_id == host_id
        ]

    def see_replaced(self, host: Host, shards: list[ShardRecord]) -> None:
        """Wait until ``shards`` have failed over to other hosts and acknowledge writes again."""
        begin = time.monotonic()
        if all(self.led_by(host) for _ in looks(GIVE_UP_S)):
            raise UnexpectedError(f"host {host.name} did not fail over within {GIVE_UP_S:.0f} s")
        with self.connect() as cluster:
            for shard in shards:
                write(cluster, next(keys_in((each.start, each.end) for each in shard.slots)), begin)
        self.say(f"failover complete, writes resumed after {1_000 * (time.monotonic() - begin):.0f} ms")


def host_cut_off(stage: HostStage) -> None:
    """A host is fully isolated, and the remaining hosts continue without it."""
    host = stage.cluster.leading()[0]
    shards = stage.led_by(host)
    with stage.cluster.lan.cut_off(host.machine):
        stage.say(f"host {host.name} is cut off", is_fault=True)
        stage.see_replaced(host, shards)


def links_cut_in_one_direction(stage: HostStage) -> None:
    """One host cannot send, then one cannot receive. Each loses its lease, so its primaries fail over."""
    lan = stage.cluster.lan
    for cut, text in ((lan.muted, "cannot send packets"), (lan.deafened, "cannot receive packets")):
        host = stage.cluster.leading()[0]
        shards = stage.led_by(host)
        with cut(host.machine):
            stage.say(f"host {host.name} {text}", is_fault=True)
            stage.see_replaced(host, shards)
        stage.faults.wait_healed()


def links_delayed(stage: HostStage) -> None:
    """Added latency on one host's links must not trigger a failover."""
    host, primaries = stage.cluster.leading()[0], stage.cluster.primaries()
    with stage.cluster.lan.delayed(host.machine, DELAY_MS):
        stage.say(f"host {host.name} has {DELAY_MS} ms of added latency", is_fault=True)
        time.sleep(DELAYED_S)
        if stage.cluster.primaries() != primaries:
            raise UnexpectedError(f"unexpected failover: host {host.name} only had added latency")
    stage.say("no failover occurred")


def clients_on_both_sides(stage: HostStage) -> None:
    """The hosts are partitioned. Some clients are on each side, and others can reach all hosts."""
    host = stage.cluster.leading()[0]
    shards = stage.led_by(host)
    with stage.faults.split(host):
        stage.say(f"host {host.name} is partitioned from the other hosts", is_fault=True)
        stage.see_replaced(host, shards)
        time.sleep(BOTH_SIDES_S)


def stopped_past_its_lease(stage: HostStage) -> None:
    """A host is paused until its primaries have failed over, then resumes with writes queued in its
    sockets.
    """
    host = stage.cluster.leading()[0]
    shards, cluster_map = stage.led_by(host), stage.cluster.cluster_map
    primary = cluster_map.members_by_id[shards[0].primary_id]
    names = keys_in(((each.start, each.end) for each in shards[0].slots), "chaos-late")
    with stage.connect() as cluster, ThreadPoolExecutor(LATE_WRITES) as threads:
        connections = [cluster.dedicated(node=(primary.host, primary.port)) for _ in range(LATE_WRITES)]
        with host.frozen():
            stage.say(f"paused host {host.name}", is_fault=True)
            late = [
                threads.submit(each.execute, "SET", next(names), "late", timeout_s=GIVE_UP_S)
                for each in connections
            ]
            stage.see_replaced(host, shards)
        stage.say(f"host {host.name} resumes with {LATE_WRITES} queued writes")
        errors = [each.exception() for each in late]
    if None in errors:
        raise UnexpectedError(f"host {host.name} acknowledged {errors.count(None)} writes after the failover")
    stage.say(f"the host acknowledged none of them: {errors[0]}")


def host_lost_during_migration(stage: HostStage) -> None:
    """The source host is isolated during one slot migration, and the target host during another."""
    for is_source in (True, False):
        stage.cluster.spread()
        source, target = stage.cluster.leading()[:2]
        lost = source if is_source else target
        witness = next(each for each in stage.cluster.hosts if each not in (source, target))
        cluster_map, shard = stage.cluster.cluster_map, stage.led_by(source)[0]
        taker = cluster_map.members_by_id[stage.led_by(target)[0].primary_id]
        first, last = shard.slots[0].start, (shard.slots[0].start + shard.slots[0].end) // 2
        names = keys_in([(first, last)], "chaos-moving")
        keys = [next(names) for _ in range(MOVING_KEYS)]
        _fill(stage, keys)
        moving = witness.command("move-slots", f"{first}-{last}", "--to", f"{taker.host}:{taker.port}")
        try:
            _wait_for_import(stage)
            shards = stage.led_by(lost)
            with stage.cluster.lan.cut_off(lost.machine):
                whence = "from" if is_source else "to"
                stage.say(f"host {lost.name} is cut off while slots migrate {whence} it", is_fault=True)
                stage.see_replaced(lost, shards)
                _count(stage, keys)
        finally:
            moving.terminate()
            moving.communicate()
        stage.faults.wait_healed()
        _count(stage, keys)


def plain_port_loses_its_host(stage: HostStage) -> None:
    """The host with a plain port's primary is isolated. The other hosts keep serving the port and its
    data.
    """
    add_plain_port(stage.cluster.hosts)
    stage.faults.wait_healed()
    stage.say(f"each host serves the plain port {PLAIN_PORT}")
    cluster_map = stage.cluster.cluster_map
    primary = next(
        cluster_map.members_by_id[shard.primary_id] for shard in cluster_map.shards if shard.plain_port
    )
    lost = next(host for host in stage.cluster.hosts if host.host_id == primary.host_id)
    others = [host for host in stage.cluster.hosts if host is not lost]
    count = 0
    for number in range(WRITES):
        count = count_on(others[number % len(others)], count)
    time.sleep(KEPT_S)
    with stage.cluster.lan.cut_off(lost.machine):
        stage.say(f"host {lost.name}, which runs the plain port's primary, is cut off", is_fault=True)
        begin = time.monotonic()
        for host in others:
            count = count_on(host, count)
        stage.say(
            "the other hosts serve the port, writes resumed after "
            f"{1_000 * (time.monotonic() - begin):.0f} ms"
        )
    stage.faults.wait_healed()
    count_on(lost, count)


SCENARIOS: Mapping[str, Callable[[HostStage], None]] = {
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


def places_of_clients(scenario: str | None, cluster: HostCluster) -> tuple[Place, ...]:
    """Return where a scenario's clients run: outside the hosts, unless it also needs clients on the hosts."""
    if scenario not in (None, clients_on_both_sides.__name__):
        return (cluster.outside.entered,)
    return tuple(machine.entered for machine in cluster.lan.machines)


def _fill(stage: HostStage, keys: list[str]) -> None:
    """Write a large value to each key, retrying until all writes are acknowledged."""
    with stage.connect() as cluster:
        for first in range(0, len(keys), BATCH):
            insist(partial(_set, cluster, keys[first : first + BATCH]))


def _set(cluster: Cluster[str], keys: list[str]) -> None:
    with cluster.pipeline() as pipeline:
        for key in keys:
            pipeline.set(key, MOVING_VALUE)
        pipeline.execute()


def _count(stage: HostStage, keys: list[str]) -> None:
    """Check that every key still has its value."""
    with stage.connect() as cluster:
        lengths = [insist(partial(cluster.execute, "STRLEN", key)) for key in keys]
    found = lengths.count(len(MOVING_VALUE))
    if found != len(keys):
        raise UnexpectedError(f"{len(keys) - found} of {len(keys)} keys were lost")
    stage.say(f"all {found} keys of the migrating slots are intact")


def _wait_for_import(stage: HostStage) -> None:
    begin = time.monotonic()
    # Poll without sleeping, because the migration may finish quickly.
    while not any(shard.imports for shard in stage.cluster.cluster_map.shards):
        if time.monotonic() - begin > GIVE_UP_S:
            raise UnexpectedError("the slot migration did not start")
