"""What a host of an earlier release makes of messages."""

from typing import Any

import attrs

from pycluster.cluster.map.cluster_map import ClusterMap
from pycluster.cluster.map.cluster_settings import NO_SETTINGS

VERSION_KNOWN_MAX = 2


def as_heard(message: Any) -> Any:
    """The message as such a host reads it: without fields that it does not know. None: it passes over it."""
    if getattr(message, "protocol_version", 1) > VERSION_KNOWN_MAX:
        return None
    for name in ("charter", "accepted"):
        cluster_map = getattr(message, name, None)
        if isinstance(cluster_map, ClusterMap):
            message = attrs.evolve(message, **{name: attrs.evolve(cluster_map, settings=NO_SETTINGS)})
    return message
