"""Layered settings, and the layers that a cluster node adds to the settings from its host. No I/O.

A starting node and the supervisor's resolver both use this module, so they agree on every value.
"""

from collections.abc import Mapping
from enum import StrEnum
from typing import NamedTuple

from pycluster.runtime.shard_kind import (
    PERSISTENCE_DEFAULT_SETTING,
    PersistenceDefault,
    is_cache,
)

CERTIFICATE_RELOAD_INTERVAL_S = "10"
SAVE_POINTS_DEFAULT = "3600 1 300 100 60 10000"
"""Redis's default: save after an hour with 1 change, five minutes with 100, or a minute with 10,000."""
STORE_SETTINGS = {"appendonly": "yes", PERSISTENCE_DEFAULT_SETTING: PersistenceDefault.STORE.value}
"""The settings that replace the default of a cache with that of a store."""


class Source(StrEnum):
    """The origin of a setting's value, as `config get --explain` shows it."""

    DEFAULT = "default"
    HOST = "host"
    CLUSTER_WIDE = "cluster-wide"
    CACHE = "cache"
    MEMCACHED = "memcached"
    PORT = "port"
    CLIENT = "client"
    NODE = "node"
    SAVED = "node.conf"
    RUNTIME = "runtime"


class Resolved(NamedTuple):
    """Effective settings and their sources. A setting that is not in `values` has the engine's default."""

    values: dict[str, str]
    sources: dict[str, Source]

    def source(self, name: str) -> Source:
        """Return the source of one setting."""
        return self.sources.get(name, Source.DEFAULT)

    def overridden(self, source: Source, layer: Mapping[str, str]) -> Resolved:
        """Return a copy in which the settings of `layer` take precedence."""
        return Resolved({**self.values, **layer}, self.sources | dict.fromkeys(layer, source))


def resolve_node(assigned: Resolved, saved: Mapping[str, str]) -> Resolved:
    """Resolve the settings that a cluster node starts with.

    Args:
        assigned: The settings that the host assigns to the node.
        saved: The overrides that CONFIG REWRITE has saved in the node's `node.conf`.
    """
    with_defaults = assigned._replace(values=member_settings(assigned.values))
    default = assigned.values.get(PERSISTENCE_DEFAULT_SETTING)
    if default and "appendonly" in saved:
        layer = {PERSISTENCE_DEFAULT_SETTING: PersistenceDefault.NONE.value}
        layer |= {} if assigned.values["save"] else {"save": SAVE_POINTS_DEFAULT}
        with_defaults = with_defaults.overridden(Source.DEFAULT, layer)
    elif default == PersistenceDefault.CACHE and not is_cache({**assigned.values, **saved}):
        with_defaults = with_defaults.overridden(Source.DEFAULT, STORE_SETTINGS)
    return with_defaults.overridden(Source.SAVED, saved)


def member_settings(settings: Mapping[str, str]) -> dict[str, str]:
    """Add the defaults for cluster nodes: reload TLS certificates when their files change."""
    defaults = (
        {"tls-auto-reload-interval": CERTIFICATE_RELOAD_INTERVAL_S} if settings.get("tls-cert-file") else {}
    )
    return {**defaults, **settings}
