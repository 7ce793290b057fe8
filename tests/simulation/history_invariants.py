"""S10: every promotion has exactly one record, and a host's history has no duplicate or unreported gap."""

from collections import Counter
from typing import TYPE_CHECKING

from simulation.slot_writers import InvariantViolationError

from pycluster.cluster.history.record import logged_records
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.supervisor.diagnostics.history_gaps import find_gaps

if TYPE_CHECKING:
    from simulation.world import World

RecordKey = tuple[object, ...]


def check_history(world: World) -> None:
    """Check all committed maps, and the histories of all hosts."""
    committed = world.invariants.committed
    promotions: set[RecordKey] = set()
    numbers: dict[RecordKey, tuple[str, int]] = {}
    for version, after in committed.items():
        if (before := committed.get(version - 1)) is None:
            continue
        promotions.update(expected := _promotions(before, after))
        earlier = {each for each in after.failover_log.entries if each.version < version}
        records = [*logged_records(after, "", skipped=earlier)]
        numbers |= {each.key: (each.log_id, each.seq) for each in records}
        if not before.failover_log.log_id:
            continue
        if Counter(each.key for each in records) != Counter(expected):
            raise InvariantViolationError(
                f"S10: version {version} has {len(expected)} promotions, but {len(records)} records"
            )
    if len(set(numbers.values())) != len(numbers):
        raise InvariantViolationError("S10: two records have the same sequence number")
    for host in world.hosts.values():
        name, keys = host.host_id[-2:], {each.key for each in host.history}
        if len(keys) != len(host.history):
            raise InvariantViolationError(f"S10: the history of host {name} has a duplicate record")
        if not keys <= promotions:
            raise InvariantViolationError(f"S10: host {name} has recorded a promotion that was not committed")
        if host.core is None:
            continue
        log = host.core.cluster_map.failover_log
        gaps = find_gaps(host.history, host.core.cluster_map)
        reported = {seq for gap in gaps if gap.log_id == log.log_id for seq in gap.seqs}
        missing = {seq for key, (log_id, seq) in numbers.items() if log_id == log.log_id and key not in keys}
        if reported != {seq for seq in missing if seq <= log.last_seq}:
            raise InvariantViolationError(f"S10: host {name} lacks {missing}, but reports {reported}")


def _promotions(before: ClusterMap, after: ClusterMap) -> list[RecordKey]:
    primaries = {shard.shard_id: shard.primary for shard in before.shards}
    return [
        (shard.shard_id, after.version, shard.primary_run_id)
        for shard in after.shards
        if shard.primary not in (None, primaries.get(shard.shard_id))
    ]
