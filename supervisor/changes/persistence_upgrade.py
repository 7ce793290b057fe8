"""Decides which shards of a host from release 0.9.0 get the default of a store or a cache. No I/O."""

from collections.abc import Mapping

import attrs

from pycluster.runtime.shard_kind import is_cache
from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.persistence_defaults import (
    SHARD_DEFAULTS_MARK,
    aof_mark,
    is_persistence_unset,
    no_aof_mark,
    save_mark,
    with_port_marks,
)
from pycluster.supervisor.directory.node_settings import settings_without_shares
from pycluster.supervisor.monitoring.aof_space import DiskSpace


def with_shard_defaults(config: ClusterConfig) -> ClusterConfig:
    """Return the config of an upgraded host, whose stores keep their save points and wait for their AOFs."""
    marks = []
    for port in (0, *config.plain_ports):
        settings = settings_without_shares(config, port)
        if no_aof_mark(port) in config.defaulted:
            marks.append(no_aof_mark(port))
        elif is_persistence_unset(settings) and not is_cache(settings.values):
            marks.append(save_mark(port))
    return attrs.evolve(config, defaulted=with_port_marks((*config.defaulted, SHARD_DEFAULTS_MARK), marks))


def with_aofs_that_fit(config: ClusterConfig, spaces: Mapping[int, DiskSpace]) -> ClusterConfig:
    """Return `config` with an AOF for each waiting port whose space suffices."""
    marks = [aof_mark(port) for port, space in spaces.items() if space.suffices]
    return attrs.evolve(config, defaulted=(*config.defaulted, *marks))
