"""Measures the write downtime that a client observes when a primary crashes."""

import os
import signal
import statistics
import time
from collections.abc import Sequence

from pycluster.bench.entry_point import log
from pycluster.bench.errors import BenchError
from pycluster.bench.scale.fleet import Fleet, connect
from pycluster.bench.scale.keys import key_in_shard
from pycluster.bench.scale.priority import prioritized
from pycluster.bench.scale.results import Result
from pycluster.bench.wire import encode
from pycluster.cluster.map.cluster_map import MemberRecord
from pycluster.supervisor.directory.adoption import lock_holder

PAUSE_S = 3.3
"""A primary that crashes within three seconds of its promotion is replaced with a backoff."""


def crash_primaries(fleet: Fleet, times: int) -> list[float]:
    """Kill the primaries of the shards in turn. Return the milliseconds from each kill to the next write.

    Raises:
        BenchError: A failover lost an acknowledged write.
    """
    gaps_ms = []
    with fleet.client() as client:
        for index in range(times):
            time.sleep(PAUSE_S)
            cluster_map = fleet.cluster_map
            shards = [shard for shard in cluster_map.shards if shard.slots]
            shard = shards[index % len(shards)]
            key, pid = key_in_shard(shard, "failover"), _pid(cluster_map.members_by_id[shard.primary_id])
            acknowledged = client.incr(key)
            # All hosts process the failover at once. With their own cores, they would not delay each other.
            with prioritized(_participants(fleet, cluster_map.members_by_shard[shard.shard_id])):
                killed_s = time.monotonic()
                os.kill(pid, signal.SIGKILL)
                # Unlike INCR, SET is retried after a lost connection.
                client.set(key_in_shard(shard, "probe"), index)
                gaps_ms.append(1_000 * (time.monotonic() - killed_s))
            if client.incr(key) != acknowledged + 1:
                raise BenchError(f"the failover of slots {shard.display_name} lost an acknowledged write")
            fleet.wait_until_settled()
    log(f"crash failovers with {len(fleet.hosts)} hosts: {' '.join(f'{each:.0f}' for each in gaps_ms)} ms")
    return gaps_ms


def compare_failovers(small_ms: list[float], large_ms: list[float], nodes_count: int) -> Result:
    """Return the ratio of the median downtimes."""
    small, large = statistics.median(small_ms), statistics.median(large_ms)
    detail = f"medians of {len(large_ms)}: {large:.0f} ms against {small:.0f} ms"
    return Result(
        f"crash failover with {nodes_count} nodes, relative to six", large / small, 2, 1.3, "x", detail
    )


def _participants(fleet: Fleet, members: Sequence[MemberRecord]) -> set[int]:
    """Return the pids of the client, of the buses of the voters and of a shard's `members`, and of all nodes,
    because the client requests the slot table from any node.
    """
    cluster_map = fleet.cluster_map
    host_ids = {*cluster_map.voters, *(member.host_id for member in members)}
    addresses = {cluster_map.hosts_by_id[host_id].bus_host for host_id in host_ids}
    buses = (lock_holder(host.directory.bus_pid_file) for host in fleet.hosts if host.name in addresses)
    return {os.getpid(), *map(_pid, cluster_map.members), *(bus.pid for bus in buses if bus is not None)}


def _pid(member: MemberRecord) -> int:
    with connect(member) as connection:
        info = connection.call(encode(("INFO", "server")))
    if not isinstance(info, bytes):
        raise BenchError(f"INFO failed on {member.host}:{member.port}: {info}")
    return int(info.partition(b"process_id:")[2].split()[0])
