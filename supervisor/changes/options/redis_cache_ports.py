"""Adds, converts and removes the Redis ports and cache ports of a cluster config.

Both are proxy ports. A Redis port also identifies a shard without slots, like a plain port, but only the
proxy listens on it. A port is converted to another kind only if it then serves the same data.
"""

from collections.abc import Collection, Mapping

import attrs

from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.changes.options.shared_ports import check_port_free
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.redis_cache_ports import (
    CACHE_PORT_OPTION,
    REDIS_PORT_OPTION,
    PortRequests,
)
from pycluster.supervisor.errors import InputError


def with_redis_ports(config: ClusterConfig, requests: PortRequests) -> ClusterConfig:
    """Return `config` with the proxy serving these Redis ports. A plain port is converted.

    `with_redis_shards` adds the nodes of new ports, and `without_plain_ports` closes ports.

    Raises:
        InputError: a port serves other data, or a port to close is of another kind.
    """
    check_closed_kind(config, requests.closed, "Redis")
    for port in requests.opened:
        before = config.find_proxy_port(port)
        if before is not None and before.plain_port not in (0, port):
            raise InputError(
                f"{REDIS_PORT_OPTION} {port}: that proxy port serves the data of port {before.plain_port}, "
                f"and a new Redis port would be empty. To keep the data, use `{REDIS_PORT_OPTION} "
                f"{before.plain_port}`; port {port} then keeps working too"
            )
        if before is not None and not before.plain_port and not before.is_memcached:
            raise InputError(
                f"{REDIS_PORT_OPTION} {port}: that {config.port_kind(port)} port serves the data of all "
                f"shards, and a new Redis port would be empty. Choose another port, or close it first with "
                f"`{config.port_option(port)} {port}=0`"
            )
        if port not in (*config.open_plain_ports, *config.redis_ports):
            check_port_free(config, port, REDIS_PORT_OPTION)
        config = _with_port(config, ProxyPort.for_redis(port), requests.timeouts_ms)
    return config


def with_cache_ports(config: ClusterConfig, requests: PortRequests) -> ClusterConfig:
    """Return `config` with these cache ports opened and closed. A proxy port for all shards is converted.

    Raises:
        InputError: a port serves other data, or a port to close is of another kind.
    """
    check_closed_kind(config, requests.closed, "cache")
    config = without_proxy_ports(config, requests.closed)
    for port in requests.opened:
        before = config.find_proxy_port(port)
        if before is None or before.plain_port or before.is_memcached:
            check_port_free(config, port, CACHE_PORT_OPTION)
        config = _with_port(config, ProxyPort.for_cache(port), requests.timeouts_ms)
    return config


def without_proxy_ports(config: ClusterConfig, ports: Collection[int]) -> ClusterConfig:
    """Return `config` without the proxy's entries for these ports. A Redis port becomes a plain port."""
    return attrs.evolve(
        config, proxy_ports=tuple(each for each in config.proxy_ports if each.port not in ports)
    )


def check_distinct_ports(ports_by_option: Mapping[str, Collection[int]]) -> None:
    """Raise `InputError` if a number of `--redis-port` or `--cache-port` is also given to another option."""
    for option in (REDIS_PORT_OPTION, CACHE_PORT_OPTION):
        for other, ports in ports_by_option.items():
            if other != option and (both := {*ports_by_option[option]} & {*ports}):
                raise InputError(f"port {min(both)} was given to both {option} and {other}; use only one")


def check_closed_kind(config: ClusterConfig, ports: Collection[int], kind: str) -> None:
    """Raise `InputError` if one of the ports to close exists, but is not of this `port_kind`."""
    for port in ports:
        if port in config.held_ports and config.port_kind(port) != kind:
            raise InputError(
                f"--{kind.lower()}-port {port}=0: that is a {config.port_kind(port)} port; close it with "
                f"`{config.port_option(port)} {port}=0`"
            )


def _with_port(config: ClusterConfig, port: ProxyPort, timeouts_ms: Mapping[int, int]) -> ClusterConfig:
    """Add or replace a proxy port. An existing port keeps its timeout unless `timeouts_ms` has a new one."""
    ports = {each.port: each for each in config.proxy_ports}
    timeout_ms = timeouts_ms.get(port.port, ports.get(port.port, port).timeout_ms)
    ports[port.port] = attrs.evolve(port, timeout_ms=timeout_ms)
    return attrs.evolve(config, proxy_ports=tuple(ports.values()))
