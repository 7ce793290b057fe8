"""Selects the settings that a backup stores, and those that a restore must apply to the target. No I/O."""

from collections.abc import Mapping, Sequence

import attrs

from pycluster.node.settings.layers import Resolved, Source
from pycluster.runtime.setting_scopes import (
    PER_HOST_SETTINGS,
    PER_NODE_SETTINGS,
    PER_PORT_SETTINGS,
    SECRET_SETTINGS,
)
from pycluster.supervisor.changes.checks.databases import (
    CLUSTER_DATABASES,
    cluster_databases_count,
    databases_count,
)
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.facts import DATABASES_COUNT, received_facts
from pycluster.supervisor.configuration.memory import NOEVICTION, POLICY_SETTING
from pycluster.supervisor.configuration.open_users import PROTECTED_MODE
from pycluster.supervisor.configuration.port_entries import PortEntry, port_entries
from pycluster.supervisor.configuration.port_facts import (
    describe_ports,
    port_from_facts,
    port_of,
    with_port_facts,
)
from pycluster.supervisor.configuration.ports import Port, PortKind
from pycluster.supervisor.configuration.settings import STOP_WRITES_SETTING
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.transfer.backup.manifest import DataSet, Manifest
from pycluster.transfer.backup.sources import without_defaults


def portable_settings(config: ClusterConfig) -> dict[str, str]:
    """Return the settings that were set explicitly, by `up` or `config set`, and are neither secret nor
    host-specific.
    """
    return _portable_values(config.resolved, {*Source} - {Source.DEFAULT})


def _portable_values(settings: Resolved, sources: set[Source]) -> dict[str, str]:
    return {
        name: value
        for name, value in settings.values.items()
        if settings.source(name) in sources
        and name not in (*SECRET_SETTINGS, *PER_HOST_SETTINGS, *PER_NODE_SETTINGS)
    }


def port_settings_of(config: ClusterConfig, port: int) -> dict[str, str]:
    """Return a port's own settings. A Redis port's default policy is included, because a plain port that
    receives its data would otherwise inherit the cluster's policy.
    """
    defaults = {POLICY_SETTING: NOEVICTION} if port in config.port_numbers("redis") else {}
    return defaults | config.port_settings.get(port, {})


def saved_ports(config: ClusterConfig) -> dict[str, str]:
    """Return the facts of the cluster's ports and databases, including ports that this host lacks."""
    return describe_ports(with_port_facts(config, received_facts(config)))


def with_keyspace_settings(data: DataSet, config: ClusterConfig) -> DataSet:
    """Return `data` with its port's kind and settings, even if this host has not opened the port."""
    port = data.plain_port
    if port and port not in config.plain_ports:
        config = with_port_facts(config, received_facts(config))
    return attrs.evolve(
        data,
        settings=port_settings_of(config, port) if port else {},
        client_settings=_client_settings(config, port),
        is_memcached=port in config.port_numbers("memcached"),
    )


def _client_settings(config: ClusterConfig, port: int) -> dict[str, str]:
    return _portable_values(shard_settings(config, port), {Source.CLIENT})


def missing_ports(config: ClusterConfig, manifest: Manifest, data: Sequence[DataSet]) -> list[Port]:
    """Return the ports of `data` that the cluster lacks. A restore of slots adds the ports that share it."""
    ports = {}
    for each in data:
        if each.plain_port not in (0, *config.plain_ports):
            # Up to release 0.7.0, a backup has no `ports`, but stores the policy of each Redis port.
            kind: PortKind = "redis" if POLICY_SETTING in each.settings else "plain"
            assumed = Port(each.plain_port, "memcached" if each.is_memcached else kind)
            ports[each.plain_port] = port_from_facts(manifest.ports, each.plain_port) or assumed
    if 0 in (restored := {each.plain_port for each in data}):
        for number in sorted({*map(port_of, manifest.ports)} - config.ports.keys()):
            if (port := port_from_facts(manifest.ports, number)) and port.plain_port in restored:
                ports[number] = port
    return [*ports.values()]


def restore_options(
    config: ClusterConfig, manifest: Manifest, data: Sequence[DataSet], ports: Sequence[Port] = ()
) -> tuple[UpOptions, list[str]]:
    """Return the options that open `ports` and restore the settings of `data`, and the skipped settings."""
    shared, is_port_restore = dict(manifest.settings), all(each.plain_port for each in data)
    # The source may have had a password instead, which the target does not necessarily get.
    shared.pop(PROTECTED_MODE, None)
    if "://" in manifest.source:
        # Older releases stored the defaults of a `--from` source too.
        shared = without_defaults(shared)
        if is_port_restore:
            own = {name: shared.pop(name) for name in PER_PORT_SETTINGS if name in shared}
            data = [attrs.evolve(data[0], settings=own)]
    # A backup has both `maxmemory` and a `--cache` size if `config set maxmemory` overrode `--cache`.
    cache = None if manifest.cache in ("", config.cache) or "maxmemory" in shared else manifest.cache
    settings, skipped = _diff_settings(shared, config.settings), []
    for each in data:
        count = 1 + max((number for part in each.parts for number in part.databases), default=0)
        count = max(count, 1 if each.plain_port else int(manifest.ports.get(DATABASES_COUNT, 1)))
        if count > databases_of(config.settings | settings, each.plain_port):
            settings["databases" if each.plain_port else CLUSTER_DATABASES] = str(count)
    if is_port_restore:
        skipped = option_labels(UpOptions(settings=settings, cache=cache))
        shared, settings, cache = {}, {}, None
    # Unless they are repeated, `up` changes these settings as a side effect.
    repeated = {STOP_WRITES_SETTING: "save" in settings, POLICY_SETTING: bool(cache)}
    settings |= {name: value for name, value in shared.items() if repeated.get(name)}
    opened, by_port, by_clients = config.with_ports([*config.ports.values(), *ports]), {}, {}
    for each in data:
        port, current = each.plain_port, _client_settings(config, each.plain_port)
        if own := _diff_settings(each.settings, port_settings_of(opened, port)):
            by_port[port] = own
        for name, value in {**shared, **each.settings, **each.client_settings}.items():
            is_stale = current.get(name) != value or name in settings | own
            if is_stale and name != PROTECTED_MODE and (name in current or name in each.client_settings):
                by_clients[PortEntry(port, name).name] = each.client_settings.get(name)
    return UpOptions(
        settings=settings, cache=cache, ports=tuple(ports), port_settings=by_port, client_settings=by_clients
    ), skipped


def databases_of(settings: Mapping[str, str], port: int) -> int:
    """Return the number of databases of a plain port, or of the shards for port 0."""
    return databases_count(settings) if port else cluster_databases_count(settings)


def option_labels(options: UpOptions) -> list[str]:
    """Return the names of the settings in `options`, for messages."""
    entries = [PortEntry(port, name) for port, names in options.port_settings.items() for name in names]
    scoped = {f"{each.setting} of {each.scope}" for each in entries + port_entries(options.client_settings)}
    return [*options.settings, *(["--cache"] if options.cache else []), *sorted(scoped)]


def _diff_settings(wanted: Mapping[str, str], current: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in wanted.items() if current.get(name) != value}
