"""Keys, memory and evictions of the sharded keyspace and of each plain or memcached port; no I/O."""

from collections.abc import Collection, Sequence

import attrs

from pycluster.supervisor.metrics.stats.overview import NodeRow


@attrs.frozen(kw_only=True)
class Keyspace:
    """Totals over the primaries of one keyspace. They are None while any of these primaries is not
    responding.

    `maxmemory_bytes` is 0 if any of the primaries has no limit.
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


def keyspaces(rows: Sequence[NodeRow], memcached_ports: Collection[int]) -> list[Keyspace]:
    """Return the totals of the sharded keyspace, then of each port in ascending order."""
    primaries: dict[int, list[NodeRow]] = {row.plain_port: [] for row in rows}
    for row in rows:
        # Without the bus, the role of a node that does not answer is unknown.
        if row.role != "replica":
            primaries[row.plain_port].append(row)
    return [
        _keyspace_totals(_keyspace_name(port, memcached_ports), primaries[port]) for port in sorted(primaries)
    ]


def _keyspace_name(port: int, memcached_ports: Collection[int]) -> str:
    if not port:
        return "cluster"
    return f"memcached port {port}" if port in memcached_ports else f"port {port}"


def _keyspace_totals(name: str, primaries: Sequence[NodeRow]) -> Keyspace:
    rates = [row.rates for row in primaries if row.rates is not None]
    if not primaries or len(rates) < len(primaries):
        return Keyspace(name=name)
    limits = [row.maxmemory_bytes or 0 for row in primaries]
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
    )
