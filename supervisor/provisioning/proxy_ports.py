"""Adds, changes and removes the proxy ports of a cluster config."""

from collections.abc import Collection

import attrs

from pycluster.supervisor.directory.cluster_config import ClusterConfig
from pycluster.supervisor.errors import InputError
from pycluster.supervisor.provisioning.databases import DATABASES_DEFAULT, cluster_databases_count
from pycluster.supervisor.provisioning.shared_ports import check_port_free
from pycluster.supervisor.settings.memcached_ports import MemcachedPort
from pycluster.supervisor.settings.proxy_ports import PROXY_PORT_OPTION, ProxyPortOptions, option_of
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
        if number in config.shared_ports or (number in ports and ports[number].is_memcached):
            raise InputError(f"{PROXY_PORT_OPTION} {number}=0: that is a {config.port_kind(number)} port")
    for number in closed_memcached:
        if number in ports and not ports[number].is_memcached:
            raise InputError(f"--memcached-port {number}=0: that is a proxy port, not a memcached port")
    closed = {*options.closed, *closed_memcached}
    ports = {
        number: each
        for number, each in ports.items()
        if number not in closed and not (closes_all_memcached if each.is_memcached else options.closes_all)
    }
    for given in options.ports:
        before = ports.get(given.port)
        if before is None or before.is_memcached != given.is_memcached:
            check_port_free(
                attrs.evolve(config, proxy_ports=(*ports.values(),)), given.port, option_of(given)
            )
        ports[given.port] = given
    return attrs.evolve(config, proxy_ports=tuple(ports.values()))


def with_default_databases(config: ClusterConfig, options: ProxyPortOptions) -> ClusterConfig:
    """Return a new cluster's `config` with a standalone server's databases, if the proxy serves its slots.

    The URLs of clients without cluster support often name a database.
    """
    if CLUSTER_DATABASES in config.given or all(each.plain_port for each in options.ports):
        return config
    return attrs.evolve(
        config,
        settings={**config.given, CLUSTER_DATABASES: str(DATABASES_DEFAULT)},
        defaulted=(*config.defaulted, CLUSTER_DATABASES),
    )


def check_proxy_targets(config: ClusterConfig) -> None:
    """Raise `InputError` if a proxy port serves a plain port or a database that does not exist."""
    for each in config.proxy_ports:
        if each.plain_port and each.plain_port not in config.open_plain_ports:
            if each.plain_port in config.plain_ports and each.plain_port not in config.memcached_only_ports:
                raise InputError(
                    f"--plain-port {each.plain_port}=0: proxy port {each.port} still serves this data; close "
                    f"it with `{PROXY_PORT_OPTION} {each.port}=0`"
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
