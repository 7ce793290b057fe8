"""Selects the settings that a backup stores, and those that a restore must apply to the target. No I/O."""

import shlex
from collections.abc import Mapping, Sequence

import attrs

from pycluster.node.settings.layers import Resolved, Source
from pycluster.runtime.setting_scopes import (
    PER_HOST_SETTINGS,
    PER_NODE_SETTINGS,
    PER_PORT_SETTINGS,
    SECRET_SETTINGS,
)
from pycluster.supervisor.changes.options.up_options import UpOptions
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING, is_compression_on
from pycluster.supervisor.configuration.facts import received_facts
from pycluster.supervisor.configuration.memory import NOEVICTION, POLICY_SETTING
from pycluster.supervisor.configuration.port_entries import PortEntry
from pycluster.supervisor.configuration.port_facts import with_port_facts
from pycluster.supervisor.configuration.settings import STOP_WRITES_SETTING
from pycluster.supervisor.directory.node_settings import shard_settings
from pycluster.transfer.backup.manifest import DataSet, Manifest


@attrs.frozen(kw_only=True)
class Settings:
    """Settings to apply with ``up``: the settings for all nodes, the ``--cache`` size, and each plain port's
    settings.

    ``restored_ports`` receive the backup's data, so the backup's eviction policy applies to them too.
    ``pinned`` are settings that already have the right value. Unless they are passed explicitly, `up` would
    change them as a side effect.
    """

    shared: Mapping[str, str] = attrs.field(factory=dict)
    cache: str | None = None
    by_port: Mapping[int, Mapping[str, str]] = attrs.field(factory=dict)
    restored_ports: tuple[int, ...] = ()
    pinned: Mapping[str, str] = attrs.field(factory=dict)

    @property
    def names(self) -> list[str]:
        """The names of all settings to apply, for display."""
        port_settings = [
            f"{name} of port {port}" for port, settings in self.by_port.items() for name in settings
        ]
        return [*self.shared, *(["cache"] if self.cache else []), *port_settings]

    def options(self) -> UpOptions:
        """Return the ``up`` options that apply these settings."""
        return UpOptions(
            settings={**self.pinned, **self.shared}, cache=self.cache, port_settings=self.by_port
        )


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
    # A client's limit is not taken from the `--cache` budget, unlike a port's option.
    names = {*PER_PORT_SETTINGS} - ({"maxmemory"} if config.cache else set())
    by_clients = {name: value for name, value in _client_settings(config, port).items() if name in names}
    return defaults | config.port_settings.get(port, {}) | by_clients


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


def describe_client_settings(after: ClusterConfig, data: DataSet, *, applies_settings: bool) -> list[str]:
    """Return a warning for each value from `CONFIG SET` in which the restored target differs from `data`."""
    current = shard_settings(after, data.plain_port)
    scope = PortEntry(data.plain_port, "").scope
    missing = [
        f"a client's change to {scope} is not restored; repeat it with `CONFIG SET {shlex.join(setting)}`"
        for setting in _diff_settings(data.client_settings, current.values).items()
    ]
    return missing + [
        f"a client's `CONFIG SET {shlex.join([name, value])}` still applies to {scope}, and takes precedence "
        "over the backup's settings; change it with CONFIG SET"
        for name, value in _client_settings(after, data.plain_port).items()
        if applies_settings and name not in data.client_settings
    ]


def _client_settings(config: ClusterConfig, port: int) -> dict[str, str]:
    return _portable_values(shard_settings(config, port), {Source.CLIENT})


def differing_settings(config: ClusterConfig, manifest: Manifest, data: Sequence[DataSet]) -> Settings:
    """Return the backup's settings that are missing or different in the cluster. ``data`` is what will be
    restored.
    """
    if "://" in manifest.source and data and data[0].plain_port:
        # The memory settings of a `--from` source belong to the port that receives its keys.
        own = {name: value for name, value in manifest.settings.items() if name in PER_PORT_SETTINGS}
        data = [attrs.evolve(data[0], settings=own)]
        manifest = attrs.evolve(manifest, settings=_diff_settings(manifest.settings, own))
    by_port = {
        each.plain_port: _diff_settings(each.settings, port_settings_of(config, each.plain_port))
        for each in data
        if each.plain_port
    }
    shared = _diff_settings(manifest.settings, config.settings)
    if not is_compression_on(shared):
        # A restore never switches compression off, because the target's own keys might no longer fit.
        shared.pop(COMPRESSION_SETTING, None)
    # A backup has both `maxmemory` and a `--cache` size if `config set maxmemory` overrode `--cache`.
    restores_cache = manifest.cache not in ("", config.cache) and "maxmemory" not in manifest.settings
    side_effects = {STOP_WRITES_SETTING: "save" in shared, POLICY_SETTING: restores_cache}
    return Settings(
        shared=shared,
        cache=manifest.cache if restores_cache else None,
        by_port={port: settings for port, settings in by_port.items() if settings},
        restored_ports=tuple(by_port),
        pinned={
            name: value
            for name, value in manifest.settings.items()
            if side_effects.get(name) and name not in shared
        },
    )


def describe_changes(config: ClusterConfig, settings: Settings) -> list[str]:
    """Describe each setting that would change, including side effects, one line each."""
    before = _settings_by_display_name(config)
    after = _settings_by_display_name(settings.options().with_settings(config))
    # Cluster-wide settings override this host's settings, and would be changed too.
    after |= settings.shared
    return [
        f"{name} would be {after.get(name) or 'none'}"
        + (f", currently {before[name] or 'none'}" if name in before else "")
        for name in after | before
        if before.get(name) != after.get(name)
    ]


def _settings_by_display_name(config: ClusterConfig) -> dict[str, str]:
    ports = config.port_settings.items()
    port_settings = {
        f"{name} of port {port}": value for port, settings in ports for name, value in settings.items()
    }
    public = {name: value for name, value in config.settings.items() if name not in SECRET_SETTINGS}
    return {**public, "cache": config.cache, **port_settings}


def _diff_settings(wanted: Mapping[str, str], current: Mapping[str, str]) -> dict[str, str]:
    return {name: value for name, value in wanted.items() if current.get(name) != value}
