"""Selects the settings that a backup stores, and those that a restore must apply to the target. No I/O."""

import shlex
from collections.abc import Iterable, Mapping

import attrs

from pycluster.node.settings.layers import Resolved, Source
from pycluster.runtime.setting_scopes import PER_HOST_SETTINGS, PER_NODE_SETTINGS, SECRET_SETTINGS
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
    return defaults | config.port_settings.get(port, {})


def with_keyspace_settings(data: DataSet, config: ClusterConfig) -> DataSet:
    """Return `data` with its port's kind and settings, even if this host has not opened the port."""
    port = data.plain_port
    if port and port not in config.plain_ports:
        config = with_port_facts(config, received_facts(config))
    return attrs.evolve(
        data,
        settings=port_settings_of(config, port),
        client_settings=_portable_values(shard_settings(config, port), {Source.CLIENT}),
        is_memcached=port in config.port_numbers("memcached"),
    )


def describe_client_settings(config: ClusterConfig, data: DataSet) -> list[str]:
    """Return a warning for each value that a client set in the source, and that the target lacks."""
    current = shard_settings(config, data.plain_port).values
    return [
        f"a client's change to {PortEntry(data.plain_port, name).scope} is not restored; repeat it with "
        f"`CONFIG SET {shlex.join([name, value])}`"
        for name, value in _diff_settings(data.client_settings, current).items()
    ]


def differing_settings(config: ClusterConfig, manifest: Manifest, data: Iterable[DataSet]) -> Settings:
    """Return the backup's settings that are missing or different in the cluster. ``data`` is what will be
    restored.
    """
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
