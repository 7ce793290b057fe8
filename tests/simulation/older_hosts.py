"""How a host of an older release decodes messages."""

from typing import Any

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import NO_SETTINGS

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
