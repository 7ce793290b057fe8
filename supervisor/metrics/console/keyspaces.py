"""Keys, memory and evictions of the sharded keyspace and of each plain or memcached port; no I/O."""

from collections.abc import Sequence

import attrs

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.metrics.stats.overview import NodeRow
from pycluster.supervisor.monitoring.node_problems import NEARLY_FULL_RATIO


@attrs.frozen(kw_only=True)
class Keyspace:
    """Totals over the primaries of one keyspace. They are None while any of these primaries is not
    responding.

    `maxmemory_bytes` is 0 if any of the primaries has no limit. `counted_bytes` is the memory that counts
    towards the limit. `fullness` is `refusing` or `evicting` if any of the primaries is full, and else empty.
    """

    name: str
    keys: int | None = None
    memory_bytes: int | None = None
    maxmemory_bytes: int | None = None
    maxmemory_policy: str = ""
    evicted_keys: int | None = None
    evictions_per_s: float | None = None
    compressed_raw_bytes: int = 0
    compressed_stored_bytes: int = 0
    counted_bytes: int | None = None
    fullness: str = ""


def keyspaces(rows: Sequence[NodeRow], config: ClusterConfig) -> list[Keyspace]:
    """Return the totals of the sharded keyspace, then of each port in ascending order."""
    primaries: dict[int, list[NodeRow]] = {row.plain_port: [] for row in rows}
    for row in rows:
        # Without the bus, the role of a node that does not answer is unknown.
        if row.role != "replica":
            primaries[row.plain_port].append(row)
    return [_keyspace_totals(_keyspace_name(port, config), primaries[port]) for port in sorted(primaries)]


def _keyspace_name(port: int, config: ClusterConfig) -> str:
    if not port:
        return " and ".join(["cluster", *(f"cache port {each}" for each in config.port_numbers("cache"))])
    return f"memcached port {port}" if port in config.port_numbers("memcached") else f"port {port}"


def _keyspace_totals(name: str, primaries: Sequence[NodeRow]) -> Keyspace:
    rates = [row.rates for row in primaries if row.rates is not None]
    if not primaries or len(rates) < len(primaries):
        return Keyspace(name=name)
    limits = [row.maxmemory_bytes or 0 for row in primaries]
    refuses_writes = any(row.refuses_writes for row in primaries)
    return Keyspace(
        name=name,
        keys=sum(row.keys or 0 for row in primaries),
        memory_bytes=sum(row.memory_bytes or 0 for row in primaries),
        maxmemory_bytes=sum(limits) if all(limits) else 0,
        maxmemory_policy=", ".join(sorted({row.maxmemory_policy for row in primaries})),
        evicted_keys=sum(row.evicted_keys or 0 for row in primaries),
        evictions_per_s=sum(each.evictions_per_s for each in rates),
        compressed_raw_bytes=sum(row.compressed_raw_bytes for row in primaries),
        compressed_stored_bytes=sum(row.compressed_stored_bytes for row in primaries),
        counted_bytes=sum(row.counted_bytes or 0 for row in primaries),
        fullness="refusing" if refuses_writes else "evicting" if any(map(_is_evicting, primaries)) else "",
    )


def _is_evicting(row: NodeRow) -> bool:
    is_near_limit = 0 < NEARLY_FULL_RATIO * (row.maxmemory_bytes or 0) <= (row.counted_bytes or 0)
    return bool((row.rates and row.rates.evictions_per_s) or (row.evicted_keys and is_near_limit))
