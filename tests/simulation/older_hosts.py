"""How a host of an older release decodes messages."""

from typing import Any

import attrs

from pycluster.cluster.consensus.persistent_state import PersistentState
from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import NO_SETTINGS
from pycluster.cluster.map.delta import MapDelta
from pycluster.cluster.map.failover_log import NO_FAILOVER_LOG

OLDER_PROTOCOL_VERSION = 2


def decode_as_older_host(message: Any) -> Any:
    """Return the message without the fields that an older host does not know, or None if that host ignores
    it.
    """
    if getattr(message, "protocol_version", 1) > OLDER_PROTOCOL_VERSION:
        return None
    for name in ("cluster_map", "accepted"):
        cluster_map = getattr(message, name, None)
        if isinstance(cluster_map, ClusterMap):
            message = attrs.evolve(message, **{name: attrs.evolve(cluster_map, settings=NO_SETTINGS)})
    return message


def without_failover_log(value: Any) -> Any:
    """Return a message, a map or a saved state as a release before 0.6.0 decodes it."""
    if isinstance(value, ClusterMap):
        return attrs.evolve(value, failover_log=NO_FAILOVER_LOG) if value.failover_log.log_id else value
    if isinstance(value, MapDelta):
        return attrs.evolve(value, failover_log=None)
    if isinstance(value, PersistentState):
        value = attrs.evolve(value, acceptor_state=without_failover_log(value.acceptor_state))
    for name in ("cluster_map", "accepted", "delta"):
        if isinstance(part := getattr(value, name, None), ClusterMap | MapDelta):
            value = attrs.evolve(value, **{name: without_failover_log(part)})
    return value
