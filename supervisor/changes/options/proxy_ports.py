"""Adds, changes and removes the proxy ports of a cluster config."""

from collections.abc import Collection
from pathlib import Path

import attrs

from pycluster.node.proxy.spec import ProxyPort
from pycluster.supervisor.changes.checks.databases import DATABASES_DEFAULT, cluster_databases_count
from pycluster.supervisor.changes.options.shared_ports import check_port_free
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.memcached_ports import MemcachedPort
from pycluster.supervisor.configuration.proxy_ports import PROXY_PORT_OPTION, ProxyPortOptions, option_of
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.hints import format_command
from pycluster.supervisor.wording import join_with_and

CLUSTER_DATABASES = "cluster-databases"


def with_proxy_ports(
    config: ClusterConfig, options: ProxyPortOptions, memcached_ports: Collection[MemcachedPort] | None
) -> ClusterConfig:
    """Return `config` with the proxy ports opened, changed and closed. Closing a port is idempotent.

    `memcached_ports` is as for `with_memcached_ports`: its close requests apply to the proxy's memcached
    ports too.

    Raises:
        InputError: a port is already assigned to something else.
    """
    closed_memcached = {each.port for each in memcached_ports or () if each.is_close_request}
    closes_all_memcached = memcached_ports is not None and not memcached_ports
    ports = {each.port: each for each in config.proxy_ports}
    for number in options.closed:
        if number in config.shared_ports or (number in ports and ports[number].kind != "proxy"):
            raise InputError(f"{PROXY_PORT_OPTION} {number}=0: that is a {config.port_kind(number)} port")
    for number in closed_memcached:
        if number in ports and not ports[number].is_memcached:
            kind = ports[number].kind
            raise InputError(f"--memcached-port {number}=0: that is a {kind} port, not a memcached port")
    closes_all = {"memcached": closes_all_memcached, "proxy": options.closes_all}
    closed = {*options.closed, *closed_memcached}
    ports = {
        number: each
        for number, each in ports.items()
        if number not in closed and not closes_all.get(each.kind)
    }
    for given in options.ports:
        before = ports.get(given.port)
        if before is None or not _can_replace(before, given):
            check_port_free(
                attrs.evolve(config, proxy_ports=(*ports.values(),)), given.port, option_of(given)
            )
        ports[given.port] = given
    return attrs.evolve(config, proxy_ports=tuple(ports.values()))


def _can_replace(before: ProxyPort, given: ProxyPort) -> bool:
    """Return whether `given` may replace a port. A cache port must keep serving the same data."""
    return before.kind == given.kind or (before.kind, given.kind, given.plain_port) == ("cache", "proxy", 0)


def with_default_databases(config: ClusterConfig) -> ClusterConfig:
    """Return a new cluster's `config` with a standalone server's databases, if the proxy serves its slots.

    The URLs of clients without cluster support often name a database.
    """
    if CLUSTER_DATABASES in config.given or all(each.plain_port for each in config.proxy_ports):
        return config
    return attrs.evolve(
        config,
        settings={**config.given, CLUSTER_DATABASES: str(DATABASES_DEFAULT)},
        defaulted=(*config.defaulted, CLUSTER_DATABASES),
    )


def cache_database_warnings(path: Path, config: ClusterConfig) -> list[str]:
    """Warn if the cache ports lack database 1, which frameworks select by default."""
    if not config.cache_ports or cluster_databases_count(config.settings) > 1:
        return []
    command = format_command(f"up --{CLUSTER_DATABASES} {DATABASES_DEFAULT}", path)
    return [
        f"warning: cache port {config.cache_ports[0]} has only database 0, so clients that select another "
        f"database fail. To add databases, run `{command}` on every host before clients use them"
    ]


def check_proxy_targets(config: ClusterConfig) -> None:
    """Raise `InputError` if a proxy port serves a plain port or a database that does not exist."""
    targets = {0, *config.open_plain_ports, *config.redis_ports} - config.closing_ports
    for each in config.proxy_ports:
        if each.plain_port not in targets and each.purpose != "redis":
            if each.plain_port in config.plain_ports and each.plain_port not in config.memcached_only_ports:
                raise InputError(
                    f"{config.port_option(each.plain_port)} {each.plain_port}=0: proxy port {each.port} "
                    f"still serves this data; close it with `{PROXY_PORT_OPTION} {each.port}=0`"
                )
            available = join_with_and(list(map(str, config.open_plain_ports))) or "none"
            raise InputError(
                f"{PROXY_PORT_OPTION} {each.port}={each.plain_port}: the cluster has no plain port "
                f"{each.plain_port} (plain ports: {available})"
            )
        if each.database >= (count := cluster_databases_count(config.settings)):
            raise InputError(
                f"--memcached-port {each.port}=cluster/{each.database}: {CLUSTER_DATABASES} is {count}, so "
                f"the highest database is {count - 1}"
            )
