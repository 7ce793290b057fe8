"""Selects the settings that `restore --settings` applies before the keys, because they add capacity."""

import math
from collections.abc import Callable, Collection

import attrs

from pycluster.supervisor.configuration.cluster_config import ClusterConfig
from pycluster.supervisor.configuration.compression import COMPRESSION_SETTING
from pycluster.supervisor.configuration.memory import POLICY_SETTING, PROTECT_SETTING
from pycluster.supervisor.directory.node_settings import eviction_policy, maxmemory_bytes
from pycluster.transfer.backup.saved_settings import Settings
from pycluster.transfer.backup.target_state import TargetState

_LIMIT_SETTING = "maxmemory"

_Key = tuple[int, str]
"""A plain port, or 0 for all nodes, and the name of one of its settings."""
_LIMIT_KEYS = frozenset({(0, _LIMIT_SETTING), (0, "cache")})
_COMPRESSION_KEY = (0, COMPRESSION_SETTING)


def split_early_settings(
    settings: Settings, before: ClusterConfig, apply: Callable[[Settings], ClusterConfig]
) -> tuple[Settings, Settings]:
    """Return the settings to apply before the keys, and those to apply after the keys. No I/O.

    The first group has `value-compression` and each memory limit that lowers no keyspace's limit. Such a
    limit brings the eviction settings with it, because `up` derives the default policy from the limit.

    Args:
        settings: All settings to apply.
        before: The current configuration.
        apply: Returns the configuration that results from some of the settings.
    """
    present = _keys(settings)
    eviction = {key for key in present if key[1] in (POLICY_SETTING, PROTECT_SETTING)}
    limits = [present & _LIMIT_KEYS, *(present & {(port, _LIMIT_SETTING)} for port in settings.by_port)]
    ports = {plan.plain_port for plan in before.active_nodes}
    early = present & {_COMPRESSION_KEY}
    for keys in filter(None, limits):
        after = apply(_select(settings, early | eviction | keys))
        if all(_limit_bytes(after, port) >= _limit_bytes(before, port) for port in ports):
            early |= eviction | keys
    return _select(settings, early), _select(settings, present - early)


def predict_state(
    state: TargetState, early: Settings, before: ClusterConfig, after: ClusterConfig, port: int
) -> TargetState:
    """Return the state that the target at a plain port (0: the shards) has once `early` is applied."""
    if COMPRESSION_SETTING in early.shared:
        state = attrs.evolve(state, compresses=True)
    if (policy := eviction_policy(after, port)) != eviction_policy(before, port):
        state = attrs.evolve(state, policies=frozenset({policy}))
    old_bytes, new_bytes = maxmemory_bytes(before, port), maxmemory_bytes(after, port)
    if state.free_bytes is None or new_bytes == old_bytes:
        return state
    free_bytes = state.free_bytes + (new_bytes - old_bytes) * len(state.datasets)
    return attrs.evolve(state, free_bytes=free_bytes if new_bytes else None)


def _limit_bytes(config: ClusterConfig, port: int) -> float:
    return maxmemory_bytes(config, port) or math.inf


def _keys(settings: Settings) -> set[_Key]:
    shared = [*settings.shared, *(["cache"] if settings.cache else [])]
    return {(port, name) for port, names in ((0, shared), *settings.by_port.items()) for name in names}


def _select(settings: Settings, keys: Collection[_Key]) -> Settings:
    by_port = {
        port: {name: value for name, value in values.items() if (port, name) in keys}
        for port, values in settings.by_port.items()
    }
    return attrs.evolve(
        settings,
        shared={name: value for name, value in settings.shared.items() if (0, name) in keys},
        cache=settings.cache if (0, "cache") in keys else None,
        by_port={port: values for port, values in by_port.items() if values},
    )
