"""Adds and removes the client ports of shards without slots: plain, Redis and memcached ports."""

from collections.abc import Collection, Iterable, Mapping, Sequence
from types import MappingProxyType

import attrs

from pycluster.cluster.view import NODE_COUNT_MAX
from pycluster.supervisor.changes.checks.databases import databases_count
from pycluster.supervisor.changes.checks.ports import find_free_ports
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memcached_ports import MEMCACHED_PORT_OPTION, MemcachedPort
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.wording import join_with_and

PORTS_MAX = 15
"""Each port listens on up to 16 addresses, and all sockets are passed to a process in one message."""


def with_plain_ports(
    config: ClusterConfig,
    plain_ports: Sequence[int],
    remote_primaries: Mapping[int, str] = MappingProxyType({}),
) -> ClusterConfig:
    """Return `config` with a shard for each of these plain ports, with the configured number of replicas.

    If `remote_primaries` has a primary on another host for a port, this host gets a replica of that primary
    instead.

    Raises:
        InputError: a port is already assigned, or the node limit is reached.
    """
    for plain_port in plain_ports:
        if plain_port in config.plain_ports and plain_port not in config.memcached_only_ports:
            continue
        check_port_free(config, plain_port, "--plain-port")
        config = _with_shard(config, plain_port, remote_primaries.get(plain_port))
    return config


def with_redis_shards(config: ClusterConfig, remote_primaries: Mapping[int, str]) -> ClusterConfig:
    """Return `config` with a shard for each Redis port that has none yet, as in `with_plain_ports`."""
    for port in config.redis_ports:
        if port not in config.plain_ports:
            config = _with_shard(config, port, remote_primaries.get(port))
    return config


def without_plain_ports(config: ClusterConfig, ports: Collection[int]) -> ClusterConfig:
    """Return `config` with the nodes of these plain or Redis ports marked for removal, which deletes their
    data.

    Raises:
        InputError: a port is a memcached port, or a memcached port serves its data.
    """
    for port in ports:
        if memcached := [str(memcached_port) for memcached_port in config.memcached_databases(port)]:
            close_hint = " ".join(
                f"{MEMCACHED_PORT_OPTION} {memcached_port}=0" for memcached_port in memcached
            )
            option = "--redis-port" if port in config.redis_ports else "--plain-port"
            raise InputError(
                f"{option} {port}=0: memcached clients still use this data; close their ports with "
                f"`{close_hint}`"
            )
    return _without_shards(config, ports) if ports else config


def with_memcached_ports(
    config: ClusterConfig,
    ports: Sequence[MemcachedPort] | None,
    remote_primaries: Mapping[int, str] = MappingProxyType({}),
) -> ClusterConfig:
    """Return `config` with these memcached ports added. None leaves it unchanged.

    An empty sequence closes all memcached ports and marks the nodes of memcached-only shards for removal. A
    port that serves a plain port's database can be pointed elsewhere later. Closing a port is idempotent.
    Shards are created, or found on other hosts, as in `with_plain_ports`.

    Raises:
        InputError: a port is already assigned, or its target does not exist.
    """
    if ports is not None and not ports:
        return _without_memcached(config, [each.port for each in config.memcached_ports])
    for given in ports or ():
        before = next((each for each in config.memcached_ports if each.port == given.port), None)
        if given == before:
            continue
        if given.is_close_request:
            if given.port in config.plain_ports and before is None:
                raise InputError(
                    f"{MEMCACHED_PORT_OPTION} {given}: that is a {config.port_kind(given.port)} port, not a "
                    "memcached port"
                )
            config = _without_memcached(config, [given.port])
            continue
        if before is not None and (given.has_own_shard or before.has_own_shard):
            loss = ", which deletes its data" if before.has_own_shard else ""
            close_hint = f"close it first with `{MEMCACHED_PORT_OPTION} {given.port}=0`{loss}"
            raise InputError(
                f"{MEMCACHED_PORT_OPTION} {given}: the port is already configured as {before}; {close_hint}"
            )
        if before is None:
            check_port_free(config, given.port, MEMCACHED_PORT_OPTION)
        if given.has_own_shard:
            config = _with_shard(config, given.port, remote_primaries.get(given.port))
        others = (each for each in config.memcached_ports if each != before)
        config = attrs.evolve(config, memcached_ports=(*others, given))
    _check_memcached_targets(config)
    return config


def _without_memcached(config: ClusterConfig, ports: Collection[int]) -> ClusterConfig:
    """Return `config` with these memcached ports closed and their dedicated nodes marked for removal."""
    memcached = [each for each in config.memcached_ports if each.has_own_shard or each.port not in ports]
    config = attrs.evolve(config, memcached_ports=tuple(memcached))
    return _without_shards(config, [port for port in config.memcached_only_ports if port in ports])


def _without_shards(config: ClusterConfig, plain_ports: Collection[int]) -> ClusterConfig:
    """Return `config` with all nodes of these ports marked for removal."""
    leaving = [attrs.evolve(plan, is_leaving=True) for plan in config.nodes if plan.plain_port in plain_ports]
    return attrs.evolve(
        config.with_nodes(leaving),
        port_settings={
            port: overrides for port, overrides in config.port_settings.items() if port not in plain_ports
        },
    )


def ports_with_existing_shards(
    ports: Iterable[MemcachedPort], config: ClusterConfig
) -> tuple[MemcachedPort, ...]:
    """Return the memcached ports whose shard already exists."""
    return tuple(each for each in ports if each.plain_port in config.plain_ports)


def _check_memcached_targets(config: ClusterConfig) -> None:
    """Raise `InputError` if a memcached port targets a missing port or database, or another memcached-only
    port.
    """
    count = databases_count(config.settings)
    plain_ports = [port for port in config.plain_ports if port not in config.memcached_only_ports]
    for each in config.memcached_ports:
        if (target := config.find_proxy_port(each.plain_port)) and target.purpose != "redis":
            raise InputError(
                f"{MEMCACHED_PORT_OPTION} {each}: port {each.plain_port} is a {target.kind} port; serve all "
                f"shards with `{MEMCACHED_PORT_OPTION} {each.port}=cluster`, or name a Redis port"
            )
        if not each.has_own_shard and each.plain_port not in plain_ports:
            available = join_with_and(list(map(str, plain_ports))) or "none"
            raise InputError(
                f"{MEMCACHED_PORT_OPTION} {each}: the cluster has no Redis or plain port {each.plain_port} "
                f"(available: {available})"
            )
        if each.database >= count:
            raise InputError(
                f"{MEMCACHED_PORT_OPTION} {each}: the database must be between 0 and {count - 1}"
            )


def check_port_free(config: ClusterConfig, port: int, option: str) -> None:
    """Raise `InputError` if the port is already assigned in the cluster, or would exceed `PORTS_MAX`."""
    if port in config.held_ports:
        kind = config.port_kind(port)
        advice = (
            f"close it first with `{option} {port}=0`"
            if option == config.port_option(port)
            else f"choose another {option}"
        )
        raise InputError(f"port {port} is already a {kind} port; {advice}")
    if any(plan.port == port for plan in config.nodes):
        raise InputError(f"port {port} is already assigned to a node; choose another {option}")
    if len(config.held_ports) >= PORTS_MAX:
        raise InputError(f"a cluster can have at most {PORTS_MAX} client ports in addition to its node ports")


def _with_shard(config: ClusterConfig, plain_port: int, remote_primary: str | None) -> ClusterConfig:
    """Return `config` with a new shard for a port, or with a replica of its remote primary
    `remote_primary`.
    """
    count = 1 if remote_primary else 1 + config.replicas
    if len(config.nodes) + count > NODE_COUNT_MAX:
        raise InputError(f"a cluster can have at most {NODE_COUNT_MAX} nodes")
    taken = {plain_port, *config.held_ports}
    after = max(plan.port for plan in config.nodes)
    ports = find_free_ports(count, config.bind, after=after, taken=taken)
    return config.with_plain_port(plain_port, ports, primary_id=remote_primary)
