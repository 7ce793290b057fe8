"""The activity of this host's proxy ports, for `top` and the console. No I/O."""

from collections.abc import Mapping
from typing import Any

import attrs

from pycluster.supervisor.monitoring.sample import Sample


@attrs.frozen(kw_only=True)
class ProxyRow:
    """One proxy port. Unknown values are None. `retries` and `timeouts` count from the start of the port.

    `plain_port` is the plain port whose shard it serves, or 0 for all slots. `kind` is its `Port.label`.
    """

    port: int
    kind: str
    protocol: str
    plain_port: int
    is_serving: bool
    requests_per_s: float | None
    clients: int | None
    retries: int | None
    timeouts: int | None


def proxy_rows(
    before: Mapping[int, Mapping[str, int]], sample: Sample[Any], seconds: float
) -> list[ProxyRow]:
    """Build a row for each proxy port. `before` holds the stats from `seconds` before the sample."""
    rows = []
    for each in sample.config.proxy_ports:
        stats, rate = sample.proxy_stats.get(each.number, {}), None
        if stats and each.number in before and seconds > 0:
            # A lower counter means that the proxy has restarted.
            old, new = before[each.number]["requests"], stats["requests"]
            rate = (new - old if new >= old else new) / seconds
        rows.append(
            ProxyRow(
                port=each.number,
                kind=each.label,
                protocol="memcached" if each.kind == "memcached" else "redis",
                plain_port=each.plain_port,
                is_serving=bool(stats),
                requests_per_s=rate,
                clients=stats.get("connected_clients"),
                retries=stats.get("retries"),
                timeouts=stats.get("timeouts"),
            )
        )
    return rows
