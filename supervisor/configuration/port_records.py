"""Converts ports to and from their released records. No I/O.

`cluster.json`, the join reply, `status --json` and the proxy's configuration all list ports as these records.
A shard without a record has a plain port.
"""

from collections.abc import Iterable, Mapping
from typing import Any, cast

import attrs

from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.configuration.ports import Port, PortKind


@attrs.frozen(kw_only=True)
class MemcachedPort:
    """The record of a memcached port that the proxy does not serve."""

    port: int
    plain_port: int
    database: int = 0


def memcached_records(ports: Iterable[Port]) -> tuple[MemcachedPort, ...]:
    """Return the records of the memcached ports that the proxy does not serve."""
    return tuple(
        MemcachedPort(port=each.number, plain_port=each.plain_port, database=each.database)
        for each in ports
        if each.kind == "memcached" and not each.is_proxied
    )


def proxy_records(ports: Iterable[Port]) -> tuple[ProxyPort, ...]:
    """Return the records of the ports that the proxy serves."""
    return tuple(
        ProxyPort(
            port=each.number,
            plain_port=each.plain_port,
            is_memcached=each.kind == "memcached",
            database=each.database,
            splits_transactions=bool(each.splits_transactions),
            timeout_ms=each.timeout_ms,
            purpose=each.kind if each.kind in ("redis", "cache") else "general",
        )
        for each in ports
        if each.is_proxied
    )


def read_ports(
    plain_ports: Iterable[int], memcached: Iterable[Mapping[str, Any]], proxied: Iterable[Mapping[str, Any]]
) -> dict[int, Port]:
    """Return the ports by number, given the shards without slots and the serialized records."""
    ports = {}
    for record in (MemcachedPort(**fields) for fields in memcached):
        ports[record.port] = Port(record.port, "memcached", record.plain_port, record.database)
    for each in ProxyPort.deserialize_all(proxied):
        kind = cast("PortKind", each.kind.lower())
        ports[each.port] = Port(
            each.port, kind, each.plain_port, each.database, each.splits_transactions, each.timeout_ms
        )
    return ports | {number: Port(number, "plain") for number in plain_ports if number not in ports}
