"""Cuts off or kills the coordinator's zone, and measures the lost writes and the write downtime.

Each node has its own writer in its own zone. The writers in a partitioned zone thus keep writing to the old
primaries, and no client timeout adds to the downtime.
"""

import itertools
import threading
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import attrs

from pycluster.bench.errors import BenchError
from pycluster.bench.scale.fleet import NODE_TIMEOUT_MS, Fleet, connect
from pycluster.bench.scale.keys import key_in_shard
from pycluster.bench.scale.results import Result
from pycluster.bench.wire import encode
from pycluster.chaos.namespaces import Machine
from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.runtime.polling import poll

AFFECTED_PAUSE_S, UNAFFECTED_PAUSE_S = 0.05, 0.25
"""The pause between the writes to a node, depending on whether its shard loses its primary."""
OUTAGE_MIN_S = 1.0
"""A shard that acknowledges no write for this long is unavailable."""
STABLE_S = 4.0
"""How long all shards must accept writes before the measurement ends."""
RECOVERY_TIMEOUT_S = 120


@attrs.define
class _Writer:
    """Adds unique members to a set on one node, and records the time of each acknowledgement."""

    member: MemberRecord
    zone: str
    key: str
    pause_s: float
    acknowledged: list[tuple[float, str]] = attrs.field(factory=list)

    def run(self, machine: Machine, stop: threading.Event) -> None:
        with machine.in_namespace(), connect(self.member) as connection:
            for number in itertools.count():
                if stop.wait(self.pause_s):
                    return
                value = f"{self.member.node_id[:8]}:{number}"
                if connection.call(encode(("SADD", self.key, value))) == 1:
                    self.acknowledged.append((time.monotonic(), value))


def measure_zone_loss(fleet: Fleet, *, is_killed: bool) -> list[Result]:
    """Lose a zone under load. A zone that was cut off rejoins afterwards; a killed zone stays down."""
    zone, event = fleet.zone_of(fleet.coordinator), "killed" if is_killed else "cut off"
    writers, stop = _make_writers(fleet.cluster_map, zone, event), threading.Event()
    survivors = [writer for writer in writers if writer.zone != zone]
    with ThreadPoolExecutor(len(writers)) as pool, ExitStack() as stack:
        stack.callback(stop.set)
        runs = [(each, pool.submit(each.run, fleet.network.clients[each.zone], stop)) for each in writers]
        _wait_for_recovery(writers, time.monotonic())
        if is_killed:
            lost_s = fleet.kill([host for host in fleet.hosts if fleet.zone_of(host) == zone])
        else:
            stack.enter_context(fleet.network.cut_off(zone))
            lost_s = time.monotonic()
        downtime_s = _wait_for_recovery(survivors, lost_s) - lost_s
    for writer, run in runs:
        if not (is_killed and writer.zone == zone):
            run.result()
    if not is_killed:
        fleet.wait_until_settled()
    with fleet.network.clients[survivors[0].zone].in_namespace(), fleet.client() as client:
        stored = {value.decode() for key in {each.key for each in writers} for value in client.smembers(key)}
    acknowledged = {value for writer in writers for _, value in writer.acknowledged}
    failed_over = len({each.key for each in writers if each.pause_s == AFFECTED_PAUSE_S})
    timeout_s = NODE_TIMEOUT_MS / 1_000
    return [
        Result(
            f"acknowledged writes lost when a zone is {event}",
            *(len(acknowledged - stored), 0, 0),
            detail=f"{len(acknowledged):,} acknowledged writes",
        ),
        Result(
            f"all shards accept writes after a zone is {event}",
            *(downtime_s, timeout_s + 2, timeout_s + 0.5, " s"),
            detail=f"the zone had the coordinator and {failed_over} primaries; node timeout {timeout_s:g} s",
        ),
    ]


def _make_writers(cluster_map: ClusterMap, lost_zone: str, name: str) -> list[_Writer]:
    """Return a writer for each primary, and for each replica of a primary in ``lost_zone``."""
    return [
        _Writer(
            member,
            cluster_map.zone_of(member.node_id),
            key_in_shard(shard, name),
            AFFECTED_PAUSE_S if is_affected else UNAFFECTED_PAUSE_S,
        )
        for shard in cluster_map.shards
        if shard.slots
        for is_affected in (cluster_map.zone_of(shard.primary_id) == lost_zone,)
        for member in cluster_map.members_by_shard[shard.shard_id]
        if is_affected or member.node_id == shard.primary_id
    ]


def _wait_for_recovery(writers: Sequence[_Writer], since_s: float) -> float:
    """Wait until every shard acknowledges writes steadily. Return the end of the last outage."""
    for _ in poll(RECOVERY_TIMEOUT_S, 0.5):
        now_s, recovered_s = time.monotonic(), since_s
        for key in {writer.key for writer in writers}:
            times = sorted(
                at_s for each in writers if each.key == key for at_s, _ in each.acknowledged if at_s > since_s
            )
            gaps = itertools.pairwise([since_s, *times, now_s])
            recovered_s = max([recovered_s, *(end for start, end in gaps if end - start >= OUTAGE_MIN_S)])
        if now_s - recovered_s >= STABLE_S:
            return recovered_s
    raise BenchError(f"some shards still accept no writes after {RECOVERY_TIMEOUT_S} s")
