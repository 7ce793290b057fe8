"""Decides which shards of a host from release 0.9.0 get the default of a store or a cache. No I/O."""

from collections.abc import Mapping

import attrs

from pycluster.node.settings.layers import SAVE_POINTS_DEFAULT
from pycluster.runtime.shard_kind import is_cache
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.persistence_defaults import (
    SHARD_DEFAULTS_MARK,
    aof_mark,
    is_persistence_unset,
    save_mark,
    with_port_marks,
)
from pycluster.supervisor.configuration.settings import STOP_WRITES_SETTING
from pycluster.supervisor.directory.node_settings import settings_without_shares
from pycluster.supervisor.monitoring.aof_space import DiskSpace


def with_shard_defaults(config: ClusterConfig, *, has_save_option: bool) -> ClusterConfig:
    """Return the config of an upgraded host, whose stores keep their save points and wait for their AOFs.

    `has_save_option` says whether the host's start command has `--save`.
    """
    defaults = {"save": SAVE_POINTS_DEFAULT, STOP_WRITES_SETTING: "no"}
    # A host that joined with release 0.9.0 copied these defaults without marking them as such.
    is_copied = bool(config.bus_port) and not has_save_option and defaults.items() <= config.given.items()
    names = dict.fromkeys((*config.defaulted, *(defaults if is_copied else ()), SHARD_DEFAULTS_MARK))
    config = attrs.evolve(config, defaulted=tuple(names))
    by_port = {port: settings_without_shares(config, port) for port in (0, *config.plain_ports)}
    stores = (
        port for port, each in by_port.items() if is_persistence_unset(each) and not is_cache(each.values)
    )
    return attrs.evolve(config, defaulted=with_port_marks(config.defaulted, map(save_mark, stores)))


def with_aofs_that_fit(config: ClusterConfig, spaces: Mapping[int, DiskSpace]) -> ClusterConfig:
    """Return `config` with an AOF for each waiting port whose space suffices."""
    marks = [aof_mark(port) for port, space in spaces.items() if space.suffices]
    return attrs.evolve(config, defaulted=(*config.defaulted, *marks))
