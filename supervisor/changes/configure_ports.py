"""The port fields of a `Configure` request, which release 0.6.0 also sends and reads. No I/O."""

from collections.abc import Collection, Mapping
from typing import Any

import attrs

from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.changes.options.port_requests import closed_ports
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.port_records import memcached_records, proxy_records, read_ports
from pycluster.supervisor.configuration.ports import Port


def encode_ports(requests: Collection[Port], before: ClusterConfig, after: ClusterConfig) -> dict[str, Any]:
    """Return the fields for the `requests` that change `before` into `after`."""
    opened, closed = [each for each in requests if not each.is_closed], closed_ports(before, requests)
    memcached = [attrs.evolve(each, plain_port=0) for each in memcached_records(closed)]
    return {
        "plain_ports": [each.number for each in opened if each.kind == "plain"],
        "closed_ports": [each.number for each in closed if each.kind == "plain"],
        "closed_redis_ports": [each.number for each in closed if each.kind == "redis"],
        "memcached_ports": [*map(attrs.asdict, (*memcached, *memcached_records(opened)))] or None,
        "proxy_ports": ProxyPort.serialize_all(proxy_records(after.proxy_ports)),
    }


def decode_ports(fields: Mapping[str, Any], before: ClusterConfig) -> tuple[Port, ...]:
    """Return the requests in `fields`. The ports that `proxy_ports` omits are closed."""
    memcached = fields["memcached_ports"] or ()
    served = (each for each in memcached if each["plain_port"])
    opened = read_ports(fields["plain_ports"], served, fields["proxy_ports"]).values()
    closed = [
        *(Port(number, "plain") for number in fields["closed_ports"]),
        *(Port(number, "redis") for number in fields["closed_redis_ports"]),
        *(Port(each["port"], "memcached") for each in memcached if not each["plain_port"]),
        *([Port(0, "memcached")] if fields["memcached_ports"] == [] else []),
        *(each for each in before.proxy_ports if each not in opened and not each.has_own_shard),
    ]
    return (*opened, *(attrs.evolve(each, is_closed=True) for each in closed))
