"""Makes the engine enforce the smallest `maxmemory` of the node's shard."""

import logging
from collections.abc import Sequence

from pycluster.cluster.topology import reachable_host
from pycluster.cluster.view import NodeRecord
from pycluster.node._engine import Engine

log = logging.getLogger(__name__)


class ShardLimit:
    """Combines the node's own setting with the limits that the view records for the other nodes."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._applied = (0, "")

    def apply(self, own_bytes: int, me: NodeRecord, members: Sequence[NodeRecord]) -> None:
        """Update the engine after a change of the node's `maxmemory`, `own_bytes`, or of its shard."""
        peers = [node for node in members if node.node_id != me.node_id and node.maxmemory_bytes]
        smallest = min(peers, key=lambda node: node.maxmemory_bytes, default=None)
        peer_bytes = 0 if smallest is None else smallest.maxmemory_bytes
        is_limited = peer_bytes > 0 and not 0 < own_bytes <= peer_bytes
        if smallest is not None and is_limited:
            name = _address(smallest)
        else:
            name = _address(me) if any(0 < own_bytes < node.maxmemory_bytes for node in peers) else ""
        if (peer_bytes, name) == self._applied:
            return
        self._applied = peer_bytes, name
        self._engine.set_shard_limit(peer_bytes, name)
        if is_limited:
            log.info("the shard holds at most %.1f MiB, the maxmemory of %s", peer_bytes / 2**20, name)


def _address(node: NodeRecord) -> str:
    return f"{reachable_host(node)}:{node.port}"
