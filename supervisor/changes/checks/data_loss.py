"""Predicts the data that a configuration change evicts (limits and policies) or deletes (closed ports)."""

import math
import re
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap, MemberRecord
from pycluster.node.data_files.scan import scan
from pycluster.runtime.parsing.info import PARSE_ERRORS, keys_by_database, parse_info_fields
from pycluster.supervisor.configuration.cluster_config import ClusterConfig, NodePlan
from pycluster.supervisor.configuration.memory import NOEVICTION, PROTECT_SETTING, is_cache_policy
from pycluster.supervisor.confirmation import Impact
from pycluster.supervisor.directory import adoption
from pycluster.supervisor.directory.bus_state import has_other_hosts
from pycluster.supervisor.directory.layout import ClusterDirectory
from pycluster.supervisor.directory.node_settings import (
    effective_settings,
    eviction_policy,
    maxmemory_bytes,
    shard_settings,
)
from pycluster.supervisor.monitoring.connections.probe import execute, map_concurrently
from pycluster.supervisor.monitoring.report.limits import describe_limit, describe_ports
from pycluster.supervisor.monitoring.sample import NodeState, local_nodes, locate_node
from pycluster.supervisor.wording import format_mib, join_truncated, pluralize

_RDB_HEADER_BYTES = 512
_NEGLIGIBLE_LOG_BYTES = 1 << 20
"""A clean stop leaves at most this much of an AOF outside its base."""
# The `used-mem` field of an RDB header: an integer of 1, 2 or 4 bytes, or a length and decimal digits.
_RDB_USED_MEM_PATTERN = re.compile(
    rb"\xfa\x08used-mem(?:\xc0(.)|\xc1(..)|\xc2(....)|[\x01-\x14]([0-9]+))", re.DOTALL
)


@attrs.frozen(kw_only=True)
class _MemoryUsage:
    """A node's memory use. `used_bytes` counts towards `maxmemory`; `keys` is None for a stopped node.

    The nodes of a shard have the same `shard`.
    """

    is_primary: bool
    shard: str = ""
    used_bytes: int
    data_bytes: int
    keys: int | None
    allowance_bytes: int = 0
    evicts: bool = False
    limit_bytes: float = math.inf

    def without_allowance(self) -> _MemoryUsage:
        """Return the usage under a lower limit, which revokes the allowance of value compression."""
        return attrs.evolve(self, used_bytes=self.used_bytes + self.allowance_bytes, allowance_bytes=0)


def predict_impact(
    directory: ClusterDirectory,
    before: ClusterConfig,
    after: ClusterConfig,
    *,
    all_hosts: ClusterMap | None = None,
    warns_of_oom: bool = False,
) -> Impact:
    """Describe the effect of changing this host from `before` to `after`; blocks while it queries nodes.

    Pass the cluster map as `all_hosts` if the change has cluster-wide eviction settings. The result then
    includes evictions on the other hosts. Pass `warns_of_oom` if nothing else checks that the data of
    `noeviction` nodes fits.
    """
    existing = {plan.node_id for plan in before.active_nodes}
    plans = [plan for plan in after.nodes if plan.node_id in existing]
    # All nodes of a port have the same settings.
    ports = {plan.plain_port for plan in plans if not plan.is_leaving}
    limits = {port: (maxmemory_bytes(before, port), maxmemory_bytes(after, port)) for port in ports}
    changed = {port for port, (old, new) in limits.items() if new not in (0, old)}
    changed |= {port for port in ports if _evicts_more(before, after, port)}
    closed = {plan.plain_port for plan in plans if plan.plain_port} - ports
    if closed and has_other_hosts(directory):
        # This host's replicas may lag, so `predict_deletions` reports these ports.
        closed = set()
    local = local_nodes(before, (plan for plan in plans if plan.plain_port in changed | closed))
    nodes = [*local]
    sets_limit = after.common.get("maxmemory") not in (None, before.common.get("maxmemory"))
    for node in _remote_primaries(after, all_hosts) if all_hosts else ():
        port = node.plan.plain_port
        has_own = port in after.port_numbers("memcached") or "maxmemory" in after.port_settings.get(port, {})
        if (sets_limit and not has_own and maxmemory_bytes(after, port)) or _evicts_more(before, after, port):
            nodes.append(node)

    def measure(node: NodeState[None]) -> _MemoryUsage | None:
        is_stopped = node.plan in plans and adoption.running_node(directory, node.plan) is None
        return _memory_from_snapshot(directory, before, node.plan) if is_stopped else _query_memory(node)

    usage = dict(zip(nodes, map_concurrently(measure, nodes), strict=True))
    notes, losses = [], []
    for port in sorted({node.plan.plain_port for node in nodes}):
        port_usage = {node: usage[node] for node in nodes if node.plan.plain_port == port}
        label = describe_ports([node.name for node in port_usage], before.client_ports(port))
        if port in closed:
            losses += _describe_deletion(label, list(port_usage.values()))
            continue
        limit = maxmemory_bytes(after, port)
        old = 0 if sets_limit and port not in ports else maxmemory_bytes(before, port)
        is_lower = not 0 < old <= limit
        if is_lower:
            port_usage = {node: each and each.without_allowance() for node, each in port_usage.items()}
        if eviction_policy(after, port) == NOEVICTION:
            # Other hosts may have another policy.
            remote = (each for node, each in port_usage.items() if node not in local)
            evictions = _describe_evictions(label, limit, (each for each in remote if each and each.evicts))
            used = {node.name: each.used_bytes for node, each in port_usage.items() if each and node in local}
            if is_lower and warns_of_oom and (full := [name for name in used if used[name] > limit]):
                problem = f"more than {describe_limit(limit)} in use and eviction is off"
                notes.append(f"warning: {join_truncated(full)}: {problem}, so writes will fail with OOM")
        else:
            new_limit = limit if sets_limit or limit != old else None
            evictions = _describe_evictions(label, new_limit, port_usage.values())
            unknown = [node.name for node, each in port_usage.items() if each is None]
            if unknown and (is_lower or _evicts_more(before, after, port)):
                evictions.append(
                    f"cannot measure {join_truncated(unknown)}: any data above the limit will be evicted"
                )
        losses += evictions
        # With `--cache`, a lower limit is a side effect that the user did not specify.
        if is_lower and (evictions or after.cache):
            notes.append(
                f"{label}: this lowers maxmemory from {describe_limit(old)} to {describe_limit(limit)}"
            )
    return Impact(notes=notes, losses=losses)


def predict_deletions(config: ClusterConfig, ports: Sequence[int], cluster_map: ClusterMap) -> list[str]:
    """Describe the data that closing `ports` deletes on all hosts. Blocks while it queries the primaries."""
    losses = []
    for shard in (each for each in cluster_map.shards if each.plain_port in ports):
        node = locate_node(config, cluster_map.addressed_member(shard.primary_id), shard.plain_port)
        losses += _describe_deletion(f"port {shard.plain_port}", [_query_memory(node)])
    return losses


def predict_new_replicas(config: ClusterConfig, plans: Iterable[NodePlan], cluster_map: ClusterMap) -> Impact:
    """Describe the effect on other hosts' shards of adding `plans`, which `config` already includes.

    A replica with a smaller limit lowers that of its shard. Blocks while it queries the primaries.
    """
    local, limits = {plan.node_id for plan in config.nodes}, {}
    for plan in plans:
        if (member := cluster_map.members_by_id.get(plan.replica_of or "")) is None:
            continue
        primary = cluster_map.addressed_member(cluster_map.shards_by_id[member.shard_id].primary_id)
        limit = maxmemory_bytes(config, plan.plain_port)
        if primary.node_id not in local and 0 < limit < (primary.maxmemory_bytes or math.inf):
            limits[_remote_node(config, primary, plan.plain_port)] = limit
    losses = []
    for (node, limit), usage in zip(limits.items(), map_concurrently(_query_memory, limits), strict=True):
        shard = f"port {node.plan.plain_port}" if node.plan.plain_port else f"the shard of {node.name}"
        label = f"{shard} will be limited to {describe_limit(limit)}, the maxmemory of its new replica"
        if usage is None:
            losses.append(f"{label}, and cannot be measured: above that, it evicts keys or refuses writes")
        elif limit >= min(usage.used_bytes, usage.limit_bytes):
            continue
        elif usage.evicts:
            losses += _describe_evictions(label, limit, [usage])
        else:
            losses.append(f"{label}, but holds {format_mib(usage.used_bytes)}: writes will fail with OOM")
    return Impact(losses=losses, remedy="To avoid that, give this host a larger --cache or --maxmemory.")


def describe_replica_overflow(config: ClusterConfig, primary: MemberRecord, plain_port: int) -> str:
    """Describe why a port's data would not fit a new replica in `config`; blocks while it queries `primary`.

    The result is empty if the data fits, if the primary can evict it, or if the primary does not respond.
    """
    limit_bytes = maxmemory_bytes(config, plain_port)
    usage = _query_memory(locate_node(config, primary, plain_port))
    if usage is None or usage.evicts or not 0 < limit_bytes < min(usage.used_bytes, usage.limit_bytes):
        return ""
    return (
        f"the port holds {format_mib(usage.used_bytes)} and cannot evict, but a replica's maxmemory would "
        f"be {format_mib(limit_bytes)}"
    )


def _evicts_more(before: ClusterConfig, after: ClusterConfig, port: int) -> bool:
    """Return whether a port with a memory limit may evict keys that it had to keep before."""
    old, new = eviction_policy(before, port), eviction_policy(after, port)
    guarded, kept = (shard_settings(each, port).values.get(PROTECT_SETTING) for each in (before, after))
    is_wider = (old != new and not is_cache_policy(old)) or guarded not in (None, "", kept)
    return is_wider and new != NOEVICTION and maxmemory_bytes(after, port) > 0


def _describe_evictions(label: str, limit: int | None, usage: Iterable[_MemoryUsage | None]) -> list[str]:
    """Describe the data above `limit` bytes or, if that is None, above each node's current limit."""
    # Each shard counts once. A replica stands in for a primary on another host, which enforces its limit.
    measured = [each for each in usage if each is not None and each.keys != 0]
    primaries = [each for each in measured if each.is_primary]
    counted = {each.shard for each in primaries}
    primaries += {each.shard: each for each in measured if each.shard not in counted}.values()
    excess = sum(
        min(max(each.used_bytes - (limit or each.limit_bytes), 0), each.data_bytes) for each in primaries
    )
    total = format_mib(sum(each.data_bytes for each in primaries))
    return [f"{label}: up to {format_mib(int(excess))} of {total} of data will be evicted"] if excess else []


def _describe_deletion(label: str, usage: Sequence[_MemoryUsage | None]) -> list[str]:
    known = [each for each in usage if each is not None]
    if keys := max((each.keys or 0 for each in known), default=0):
        return [f"closing {label} deletes {pluralize(keys, 'key')}"]
    is_primary_empty = any(each.is_primary and each.keys == 0 for each in known)
    if not is_primary_empty and any(each is None or each.keys is None for each in usage):
        return [f"closing {label} deletes any data that it holds"]
    return []


def _remote_primaries(config: ClusterConfig, cluster_map: ClusterMap) -> list[NodeState[None]]:
    local = {plan.node_id for plan in config.nodes}
    shards = (each for each in cluster_map.shards if each.primary_id not in local)
    return [
        _remote_node(config, cluster_map.addressed_member(each.primary_id), each.plain_port)
        for each in shards
    ]


def _remote_node(config: ClusterConfig, member: MemberRecord, plain_port: int) -> NodeState[None]:
    node = locate_node(config, member, plain_port)
    return attrs.evolve(node, name=f"{node.target.host}:{member.port}")


def _query_memory(node: NodeState[None]) -> _MemoryUsage | None:
    """Return a running node's memory use; None if it is busy, loading or unreachable."""
    command = ("INFO", "memory", "persistence", "replication", "keyspace")
    try:
        [reply] = execute(node.target, [command])
        info = parse_info_fields(str(reply))
        # Values that are still compressed after the setting was switched off are about to grow.
        is_growing = info.get("value_compression") == "no"
        growth_bytes = int(info["value_compression_saved_bytes"]) if is_growing else 0
        usage = _MemoryUsage(
            is_primary=info["role"] == "master",
            shard=info["master_replid"],
            used_bytes=int(info["used_memory"]) - int(info["mem_not_counted_for_evict"]) + growth_bytes,
            allowance_bytes=int(info.get("value_compression_allowance_bytes", 0)),
            data_bytes=int(info["used_memory_dataset"]) + growth_bytes,
            keys=sum(keys_by_database(info).values()),
            evicts=info["maxmemory_policy"] != NOEVICTION,
            limit_bytes=int(info["maxmemory"]) or math.inf,
        )
    except (OSError, *PARSE_ERRORS):
        return None
    return None if info.get("loading") == "1" else usage


def _latest_snapshot(folder: Path, settings: Mapping[str, str]) -> Path | None:
    """Return the snapshot or AOF base that a node will load; None if its log is long. Raises `OSError`."""
    files = scan(folder, settings)
    candidates = files.snapshots
    if settings.get("appendonly") == "yes":
        candidates = [each for each in files.aof_parts if each.suffix == ".rdb"]
        if (
            sum(each.stat().st_size for each in files.aof_parts if each.suffix == ".aof")
            > _NEGLIGIBLE_LOG_BYTES
        ):
            return None
    return max(candidates, key=lambda each: each.stat().st_mtime_ns, default=files.dump)


def _memory_from_snapshot(
    directory: ClusterDirectory, config: ClusterConfig, plan: NodePlan
) -> _MemoryUsage | None:
    """Estimate a stopped node's memory use from the header of the snapshot that it will load."""
    try:
        snapshot = _latest_snapshot(directory.node_directory(plan), effective_settings(config, plan))
        if snapshot is None:
            return None
        with snapshot.open("rb") as file:
            found = _RDB_USED_MEM_PATTERN.search(file.read(_RDB_HEADER_BYTES))
    except FileNotFoundError:
        return _MemoryUsage(is_primary=False, used_bytes=0, data_bytes=0, keys=0)
    except OSError:
        return None
    if found is None:
        return None
    used = int(found[4]) if found[4] else int.from_bytes(found[1] or found[2] or found[3], "little")
    return _MemoryUsage(
        is_primary=plan.replica_of is None,
        shard=plan.replica_of or plan.node_id,
        used_bytes=used,
        data_bytes=used,
        keys=None,
        limit_bytes=maxmemory_bytes(config, plan.plain_port) or math.inf,
    )
