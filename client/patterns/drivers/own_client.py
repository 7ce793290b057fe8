"""Creates the client of a background thread that cannot use the application's client."""

from typing import Any

import attrs

from pycluster.client.cluster import Cluster
from pycluster.client.options import ClientOptions
from pycluster.client.patterns.steps.outages import AnyCluster


def own_client(source: AnyCluster) -> Cluster[Any]:
    """Create a client that knows the same nodes as ``source``, whose seeds may have failed."""
    names = [field.name for field in attrs.fields(ClientOptions) if field.init and field.name != "on_event"]
    settings: dict[str, Any] = {name: getattr(source.options, name) for name in names}
    return Cluster(None, seeds=[*source._seeds, *source.primaries, *source.replicas], **settings)
